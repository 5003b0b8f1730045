package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
)

func TestProxy_AppliesFaultsFromControlAPI(t *testing.T) {
	proxy, err := faultproxy.Start(quorumtest.RedisServer(t).Addr(), 1)
	if err != nil {
		t.Fatal(err)
	}
	defer proxy.Close()
	server := httptest.NewServer(commands(proxy))
	defer server.Close()
	client := redis.NewClient(&redis.Options{Addr: proxy.Addr(), MaxRetries: -1, ReadTimeout: 300 * time.Millisecond})
	defer client.Close()
	ask := func(method, command, origin string) (int, string) {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), method, server.URL+command, http.NoBody)
		if err != nil {
			t.Fatal(err)
		}
		if origin != "" {
			r.Header.Set("Origin", origin)
		}
		response, err := server.Client().Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		text, err := io.ReadAll(response.Body)
		if err != nil {
			t.Fatal(err)
		}
		return response.StatusCode, string(text)
	}
	for _, command := range []string{"/hold", "/cut", "/delay?by=2s", "/drop?to=ping"} {
		if code, text := ask("POST", command, ""); code != http.StatusOK {
			t.Errorf("%s: %d, %s", command, code, text)
		}
		if err := client.Ping(t.Context()).Err(); err == nil {
			t.Errorf("%s: Redis answers", command)
		}
		ask("POST", "/heal", "")
		answers := false
		for range 20 { // the first requests may fail on connections that the fault broke
			answers = answers || client.Ping(t.Context()).Err() == nil
		}
		if !answers {
			t.Errorf("healed after %s: Redis does not answer", command)
		}
	}
	for command, want := range map[string]int{"/delay": 400, "/delay?by=-1s": 400, "/drop?count=0": 400, "/explode": 404} {
		if code, _ := ask("POST", command, ""); code != want {
			t.Errorf("%s: %d, want %d", command, code, want)
		}
	}
	if code, _ := ask("POST", "/cut", "http://a.web.page"); code != http.StatusForbidden {
		t.Errorf("a request with an Origin header got status %d, want 403", code)
	}
	if _, text := ask("GET", "/", ""); !strings.Contains(text, `"held":`) || !strings.Contains(text, `"reset":`) {
		t.Errorf("GET / = %s, want counters for held and reset", text)
	}
	for want, args := range map[string][]string{
		"want the address of one Redis server": {"proxy"},
		"want a loopback address":              {"proxy", "--control", "0.0.0.0:0", proxy.Addr()},
	} {
		if code, _, stderr := runCLI(t, args...); code != exitUsage || !strings.Contains(stderr, want) {
			t.Errorf("%q: exit code %d, %s", args, code, stderr)
		}
	}
}

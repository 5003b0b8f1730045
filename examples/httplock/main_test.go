package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/redlocktest"
)

func TestMain(m *testing.M) { os.Exit(quorumtest.LeakFree(m)) }

func newService(t *testing.T) (service, *redlocktest.Locker) {
	t.Helper()
	db := redis.NewClient(&redis.Options{Addr: quorumtest.RedisServer(t).Addr()})
	t.Cleanup(func() { db.Close() })
	locker := redlocktest.New(t)
	return service{locker.Locker, db}, locker
}

func pay(s service, number string) *httptest.ResponseRecorder {
	response := httptest.NewRecorder()
	s.routes().ServeHTTP(response, httptest.NewRequest(http.MethodPost, "/invoices/"+number+"/pay", http.NoBody))
	return response
}

// The curl transcript in docs/http-services.md must match the service's actual responses.
func TestPay_MatchesTranscriptInGuide(t *testing.T) {
	s, locker := newService(t)
	if _, err := locker.Acquire(t.Context(), "lock:invoice:43", redlock.WithHolder("another instance")); err != nil {
		t.Fatal(err)
	}
	var transcript strings.Builder
	for _, number := range []string{"42", "42", "43"} {
		response := pay(s, number)
		fmt.Fprintf(&transcript, "$ curl -X POST -w '%%{http_code}\\n' localhost:8080/invoices/%s/pay\n%s%d\n",
			number, response.Body, response.Code)
		if retry := response.Header().Get("Retry-After"); (retry != "") != (response.Code == http.StatusServiceUnavailable) {
			t.Errorf("got status %d with Retry-After %q, want that header on 503 and only there", response.Code, retry)
		}
	}
	page, err := os.ReadFile("../../docs/http-services.md")
	testkit.Must(t, err)
	if !strings.Contains(string(page), transcript.String()) {
		t.Errorf("docs/http-services.md does not show:\n%s", &transcript)
	}
}

// The requests spell the invoice number as 42, 042 and 0042. All spellings must share one lock and one record.
func TestPay_ConcurrentRequestsPayOnce(t *testing.T) {
	s, _ := newService(t)
	responses := make([]*httptest.ResponseRecorder, 20)
	var requests sync.WaitGroup
	for i := range responses {
		requests.Go(func() { responses[i] = pay(s, strings.Repeat("0", i%3)+"42") })
	}
	requests.Wait()
	paid := 0
	for _, response := range responses {
		if response.Body.String() == "paid\n" {
			paid++
		}
	}
	if paid != 1 {
		t.Errorf("the invoice was paid %d times, want once", paid)
	}
}

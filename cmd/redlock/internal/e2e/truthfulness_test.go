//go:build unix

package e2e

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/gateway"
)

// The test in this file checks that no tool says that locks can be granted while an acquisition fails, or the reverse.
// truthfulness_states_test.go has the states.

const (
	// settledMaxTTL is so long that no quarantine ends during a test.
	settledMaxTTL = time.Hour
	// settledTTL gives requests their longest timeout.
	settledTTL = 30 * time.Second
	// answerDeadline is how long a tool is asked again for the right answer, and answerPause the time between two tries.
	answerDeadline, answerPause = 2 * time.Minute, 250 * time.Millisecond
)

// A settledState is a state of the servers that lasts until an operator acts or a quarantine ends.
type settledState struct {
	name   string
	deploy func(*testing.T) *lockServers
	// fault, if not nil, takes the healthy servers to the state.
	fault func(context.Context, *lockServers) error
	// grants is true if a free lock can be acquired.
	grants bool
	// readable is true if no lock is granted, but the servers can still prove that a lock is free.
	readable bool
	// firstContact is true if the fault leaves a new process or an empty server. The restart guard records the first request
	// to such a server, even an observer's.
	firstContact bool
	// cause is a text that doctor, status, Ready and the acquisition must all contain.
	cause string
	// findings are texts that doctor must print.
	findings []string
}

func TestProveTools_AgreeWithAcquire(t *testing.T) {
	t.Parallel()
	quorumtest.NeedsRedis(t, 7, 0, "package topology")
	for _, state := range settledStates() {
		for name, running := range map[string]bool{"no Locker": false, "idle Locker": true} {
			t.Run(state.name+"/"+name, func(t *testing.T) {
				t.Parallel()
				state.verify(t, running)
			})
		}
	}
}

// verify asks the observers first, because a client that takes locks starts a pending quarantine. If running is true, that
// client has been connected since before the fault.
func (s settledState) verify(t *testing.T, running bool) {
	servers := s.deploy(t)
	locker := servers.bootstrap(t)
	if !running {
		testkit.Must(t, locker.Close())
	}
	if s.fault != nil {
		testkit.Must(t, s.fault(t.Context(), servers))
	}

	before := s.storedState(t, servers)
	report := s.expect(t, "doctor", s.grants, func() (bool, string) { return servers.doctor(t) }, s.findings...)
	if deniesLocks(report) == s.grants {
		t.Errorf("doctor's table and its findings disagree on whether locks are granted:\n%s", report)
	}
	s.expect(t, "status", s.grants || s.readable, func() (bool, string) {
		out, code := servers.command(t, "status", "job")
		return code == 0 || strings.Contains(out, "probably needs no quarantine"), out
	})
	if after := s.storedState(t, servers); !running && !maps.Equal(before, after) {
		t.Errorf("the observers changed redlock:meta from %v to %v", before, after)
	}

	if !running {
		locker = servers.open(t)
	}
	s.expect(t, "Ready", s.grants, func() (bool, string) { return succeeded(locker.Ready(t.Context())) })
	probe := readinessProbe(t, locker)
	settledState{}.expect(t, "/readyz", s.grants, probe) // the gateway's reply is too short for the cause
	s.expect(t, "TryAcquire", s.grants, func() (bool, string) {
		return succeeded(locker.TryDo(t.Context(), "job", func(context.Context, *redlock.Lease) error { return nil }))
	})
	testkit.EventuallySucceeds(t, "Stats, which the metrics export, agree with the acquisition", func() error {
		if stats := locker.Stats(); stats.Available != s.grants {
			return fmt.Errorf("got Available = %t, want %t: %+v", stats.Available, s.grants, stats.Nodes)
		}
		return nil
	})
}

func succeeded(err error) (yes bool, text string) { return err == nil, fmt.Sprint(err) }

// expect fails the test unless the tool gives the wanted answer and names the cause. On a busy machine a request can time out, so
// the tool is asked again until answerDeadline. A single wrong yes fails the test at once.
func (s settledState) expect(t *testing.T, tool string, want bool, ask func() (yes bool, text string), findings ...string) string {
	t.Helper()
	texts := append([]string{s.cause}, findings...) // servers can take a moment to notice a fault, too
	for deadline := time.Now().Add(answerDeadline); ; {
		yes, text := ask()
		late := time.Now().After(deadline)
		missing := slices.IndexFunc(texts, func(part string) bool { return !strings.Contains(text, part) })
		switch {
		case yes == want && missing < 0:
			return text
		case yes != want && (yes || late):
			t.Errorf("%s answers %t, want %t:\n%s", tool, yes, want, text)
			return text
		case late:
			t.Errorf("%s does not print %q:\n%s", tool, texts[missing], text)
			return text
		}
		testkit.Must(t, clock.Sleep(t.Context(), answerPause))
	}
}

// storedState returns the fields of redlock:meta on all running servers, without those that any request may write: the dummy
// write before WAIT, and the bounds of fencing tokens, which doctor's trial lock raises.
func (s settledState) storedState(t *testing.T, servers *lockServers) map[string]string {
	t.Helper()
	ignored := []string{"write", "period", "cur", "prev", "floor"}
	if s.firstContact {
		ignored = append(ignored, "run", "born", "open", "line")
	}
	stored := make(map[string]string)
	for _, server := range servers.data {
		if role, _ := server.Admin().Info(t.Context(), "role"); role != "master" { // replicas may lag, and dead servers have no role
			continue
		}
		fields, err := server.Client.HGetAll(t.Context(), "redlock:meta").Result()
		testkit.Must(t, err)
		for field, value := range fields {
			// The trial lock leaves its TTL of 1 ms as a placeholder on a server that stores no MaxTTL.
			if !slices.Contains(ignored, field) && (field != "tmax" || value != "1") {
				stored[server.Addr()+" "+field] = value
			}
		}
	}
	return stored
}

// readinessProbe returns a function that requests /readyz from a gateway with this Locker.
func readinessProbe(t *testing.T, locker *redlock.Locker) func() (bool, string) {
	t.Helper()
	data := redis.NewClient(&redis.Options{Addr: quorumtest.RedisServer(t).Addr()})
	g, err := gateway.New(locker, data)
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, errors.Join(g.Close(), data.Close())) })
	return func() (bool, string) {
		reply := httptest.NewRecorder()
		g.Handler().ServeHTTP(reply, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/readyz", http.NoBody))
		return reply.Code == http.StatusOK, reply.Body.String()
	}
}

// open returns a new Locker for the servers.
func (s *lockServers) open(t *testing.T) *redlock.Locker {
	t.Helper()
	locker, err := redlock.Open(t.Context(), s.urls, redlock.WithTTL(settledTTL), redlock.WithMaxTTL(settledMaxTTL))
	testkit.Must(t, err)
	t.Cleanup(func() { _ = locker.Close() }) // the servers may be down
	return locker
}

// bootstrap returns a Locker that has opened the servers for votes.
func (s *lockServers) bootstrap(t *testing.T) *redlock.Locker {
	t.Helper()
	locker := s.open(t)
	testkit.EventuallySucceeds(t, "the servers grant locks", func() error {
		return errors.Join(locker.Bootstrap(t.Context(), redlock.Forced()), locker.Ready(t.Context()))
	})
	return locker
}

// command runs redlock on the servers, and returns its output and its exit code.
func (s *lockServers) command(t *testing.T, args ...string) (output string, code int) {
	t.Helper()
	environ := []string{"REDLOCK_NODES=" + strings.Join(s.urls, ","), "REDLOCK_MAX_TTL=" + settledMaxTTL.String()}
	stdout, stderr, code := start(t, environ, args...).end()
	return stdout + stderr, code
}

// grantingRow matches a row of doctor's table of nodes whose column GRANTS LOCKS is affirmative.
var grantingRow = regexp.MustCompile(`no AOF +(yes|probably) `)

// doctor reports whether redlock doctor says that a majority of the nodes grants locks, according to its table.
func (s *lockServers) doctor(t *testing.T) (grants bool, report string) {
	t.Helper()
	report, _ = s.command(t, "doctor", "--for", "100ms", "--ttl", settledTTL.String())
	return len(grantingRow.FindAllString(report, -1)) > len(s.urls)/2, report
}

// deniesLocks reports whether a finding in doctor's report says that no lock can be acquired.
func deniesLocks(report string) bool {
	return strings.Contains(report, "risk: no lock can be acquired\n") || strings.Contains(report, "until enough quarantines end")
}

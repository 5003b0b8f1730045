package gateway_test

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/gateway"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
)

// loggedGateway starts a gateway. refusals returns the lines that it has logged about refused requests.
func (f *fleet) loggedGateway(opts ...gateway.Option) (s *testGateway, refusals func() []string) {
	log := new(noticetest.Log)
	return f.gateway(append(opts, gateway.WithLogger(slog.New(slog.NewTextHandler(log, nil))))...), func() (lines []string) {
		synctest.Wait()
		for line := range strings.Lines(log.String()) {
			if strings.Contains(line, "request refused") {
				lines = append(lines, line)
			}
		}
		return lines
	}
}

// Each invalid or refused command is sent twice, with a different number in place of # each time. Each attempt uses a new
// connection, as a PHP application would. The metric must count both refusals, but the log must have only one line.
func TestRefusedCommands_AreCountedEachTimeButLoggedOnce(t *testing.T) {
	tests := []struct {
		kind, command string
		fault         func(*memnode.Node)
	}{
		{kind: "unknown_command", command: "SETNX job# one"},
		{kind: "unknown_command", command: "SCRIPT FLUSH"},
		{kind: "unknown_script", command: "EVAL return(#) 1 job"},
		{kind: "expiry", command: "SET job one NX"},
		{kind: "expiry", command: "SET job one NX PX 0"},
		{kind: "expiry", command: "SET job one NX EX 360#"},
		{kind: "expiry", command: "EVAL {redis-py: reacquire} 1 job one 360000#"},
		{kind: "expiry", command: "LOCK.ACQUIRE job one 360000#"},
		{kind: "invalid_argument", command: "SET job one PX 100#"},
		{kind: "invalid_argument", command: "SELECT 1#"},
		{kind: "quarantine", command: "GET job#", fault: (*memnode.Node).NewRun},
		{kind: "no_quorum", command: "GET job#", fault: func(n *memnode.Node) { n.Refuse(errors.New("out of order")) }},
	}
	for _, tc := range tests {
		inVirtualTime(t, func(t *testing.T, f *fleet) {
			s, refusals := f.loggedGateway()
			for _, node := range f.nodes {
				if tc.fault != nil {
					tc.fault(node)
				}
			}
			for _, number := range []string{"1", "2"} {
				s.dialDatabase1().ask(s, strings.ReplaceAll(tc.command, "#", number))
			}
			if lines := refusals(); len(lines) != 1 || !strings.Contains(lines[0], "kind="+tc.kind) {
				t.Errorf("%s: the log has %q, want one refusal of the kind %s", tc.command, lines, tc.kind)
			}
			if _, page := s.page("/metrics"); !strings.Contains(page, "\nredlock_gateway_refusals_total{kind=\""+tc.kind+"\"} 2\n") {
				t.Errorf("%s: refusals %v, want two of the kind %s", tc.command, s.Stats().Refusals, tc.kind)
			}
		})
	}
}

// Client libraries probe for optional features when they connect. The resulting errors are expected, and need no attention.
func TestClientFeatureProbes_AreNotCountedOrLoggedAsRefusedCommands(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, f *fleet) {
		s, refusals := f.loggedGateway()
		l := s.dialDatabase1()
		for _, probe := range []string{
			"HELLO 4", "CLIENT MAINT_NOTIFICATIONS ON", "client tracking on", "CONFIG GET timeout", "CLUSTER SLOTS", "COMMAND GETKEYS x",
			"SENTINEL MASTERS", "READONLY", "SUBSCRIBE __Booksleeve_MasterChanged", "EVALSHA 00 1 job",
		} {
			if reply := l.ask(s, probe); !strings.HasPrefix(reply, "-") {
				t.Errorf("%s: got %q, want an error", probe, reply)
			}
		}
		for kind, count := range s.Stats().Refusals {
			if count > 0 {
				t.Errorf("got %d refusals of kind %s, want none", count, kind)
			}
		}
		l.ask(s, "SET job one NX")
		l.ask(s, "SET job one NX EX 3600")
		l.want("MULTI", "+OK")
		l.ask(s, "GET job")
		if lines := refusals(); len(lines) != 3 || !strings.Contains(lines[2], "kind=transaction") {
			t.Errorf("the log has %q, want the three real refusals", lines)
		}
	})
}

func TestRefusedCommands_LogLimitResetsEveryHour(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, f *fleet) {
		s, refusals := f.loggedGateway()
		for _, want := range []int{16, 32} {
			l := s.dial()
			l.ask(s, "s3cret-in-the-wrong-place")
			for letter := 'A'; letter <= 'Z'; letter++ {
				l.ask(s, fmt.Sprintf("NO%c", letter))
			}
			if lines := refusals(); len(lines) != want || strings.Contains(lines[0], "s3cret") {
				t.Errorf("the log has %q, want %d lines without the secret", lines, want)
			}
			time.Sleep(time.Hour)
		}
	})
}

func TestRefusedCommands_AreLoggedSeparatelyForUsersAtSameAddress(t *testing.T) {
	hash, err := gateway.HashPassword(secret)
	testkit.Must(t, err)
	inVirtualTime(t, func(t *testing.T, f *fleet) {
		known, err := gateway.ParseUsers(strings.NewReader("ann " + hash + " CACHE.*\nbob " + hash + " CACHE.*"))
		testkit.Must(t, err)
		s, refusals := f.loggedGateway(gateway.WithUsers(known))
		for _, l := range []*rawConn{s.dial(), s.login("ann"), s.login("bob"), s.login("ann")} {
			l.ask(s, "LOCK.STATUS job")
		}
		if lines, counts := refusals(), s.Stats().Refusals; len(lines) != 3 || counts["not_logged_in"] != 1 || counts["permission"] != 3 {
			t.Errorf("got log %q and counts %v, want 3 lines, 1 not_logged_in and 3 permission", lines, counts)
		}
	})
}

// The number of logged refusals is limited. An application that uses the gateway as a cache by mistake sends many unknown
// commands. Those commands must not use up the limit for other kinds of refusal, such as an expiry that is too long.
func TestRefusedCommands_FloodOfOneKindDoesNotKeepOtherKindsOutOfLog(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, f *fleet) {
		s, refusals := f.loggedGateway()
		l := s.dialDatabase1()
		for letter := 'A'; letter <= 'Z'; letter++ {
			l.ask(s, fmt.Sprintf("NO%c", letter))
		}
		l.ask(s, "SET job one NX EX 3600")
		if lines := refusals(); !strings.Contains(lines[len(lines)-1], "kind=expiry") {
			t.Errorf("the log ends with %q, want the refused expiry", lines[len(lines)-1])
		}
	})
}

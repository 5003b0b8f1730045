package servertest_test

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// balanced returns options whose connections lead to the address that choose returns for their number, counted from 1.
func balanced(choose func(connection int) string) []*redis.Options {
	var opened atomic.Int32
	return []*redis.Options{{Addr: "redis.invalid:6379", Dialer: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, choose(int(opened.Add(1))))
	}}}
}

func hasFinding(r redlock.CheckReport, code string) bool {
	return slices.ContainsFunc(r.Findings, func(f redlock.Finding) bool { return f.Code == code })
}

func TestCheck_FindsSeveralServersBehindOneAddress(t *testing.T) {
	t.Parallel()
	servers := quorumtest.LockNodes(t, 2)
	for _, every := range []int{2, 10} {
		nodes := balanced(func(n int) string { return servers[min(n%every, 1)].Addr() })
		testkit.Eventually(t, "Check reports both servers", func() bool {
			return hasFinding(runCheck(t, nodes, redlock.WithCheckTime(0)), "several-servers")
		})
	}
}

func TestCheck_DoesNotTakeReplicaOrRestartForSecondServer(t *testing.T) {
	t.Parallel()
	_, g := startGroup(t, 1)
	server := quorumtest.RedisServer(t)
	for name, choose := range map[string]func(int) string{
		"replica": func(n int) string { return g.Members[n%2].Addr() },
		"restart": func(n int) string {
			if n == 10 && (server.Kill() != nil || server.Restart(t.Context()) != nil) {
				t.Error("the server has not restarted")
			}
			return server.Addr()
		},
	} {
		if r := runCheck(t, balanced(choose), redlock.WithCheckTime(0)); hasFinding(r, "several-servers") {
			t.Errorf("%s: %v", name, r.Findings)
		}
	}
}

func TestCheck_AsksForNameIfDefaultIsDenied(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		missing []string
		name    string
		want    []string
	}{
		{nil, "", []string{"warning test-name"}},
		{nil, "jobs:check", nil},
		{nil, "other:check", []string{"fault no-quorum", "fault silent"}},
		{[]string{"+pexpire"}, "", []string{"fault no-quorum", "fault silent", "warning test-name"}},
	} {
		nodes, _ := restrictedServers(t, tc.missing...)
		opts := []redlock.CheckOption{redlock.WithCheckTime(0)}
		if tc.name != "" {
			opts = append(opts, redlock.WithCheckName(tc.name))
		}
		retry(t, func() error {
			if r := runCheck(t, nodes, opts...); !slices.Equal(findingCodes(r), tc.want) {
				return fmt.Errorf("without %v, and with the name %q: got %v, want %v", tc.missing, tc.name, r.Findings, tc.want)
			}
			return nil
		})
	}
}

package gateway_test

import (
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// The lock is stored on two of three servers, and one of the two loses its data. The holder is still working, so no command
// may report that the lock is free.
func TestProveDataLoss_HeldLockIsNotReportedFree(t *testing.T) {
	t.Parallel()
	f, urls := newFleet(t), []string{}
	var servers []*fleet
	for range 3 {
		server := &fleet{TB: t, data: quorumtest.RedisServer(t).Addr(), protocol: 2}
		servers, urls = append(servers, server), append(urls, "redis://"+server.data)
	}
	a, b := f.groupClient(t, urls...), f.groupClient(t, urls...)
	testkit.Must(t, servers[2].dataClient().Set(t.Context(), "job", "in the way", 0).Err())
	a.expect(t, "SET job one NX PX 500000", "+OK")
	b.expect(t, "GET job", "one")
	testkit.Eventually(t, "the third server has replied", func() bool { return a.gateway.locker.Stats().Nodes[2].Asked == 0 })
	testkit.Must(t, servers[2].dataClient().Del(t.Context(), "job").Err())
	testkit.Must(t, servers[0].dataClient().FlushAll(t.Context()).Err()) // unlike a restart, FLUSHALL keeps connections open

	for _, command := range []string{
		"GET job", "EXISTS job", "PTTL job", "TTL job", "DEL job", "SET job one XX PX 500000", "LOCK.STATUS job",
		"LOCK.STATUS job PERMITS 2", "LOCK.TOKEN job one", "LOCK.EXTEND job one 500000", "LOCK.EXTEND job one 500000 PERMITS 2",
		"LOCK.RELEASE job one", "EVAL {Symfony: is acquired} 1 job now one", "EVAL {redislock: time left} 1 job one",
		"EVAL {redis-py: extend} 1 job one 1000 0", "EVAL {redsync: unlock} 1 job one",
	} {
		b.expect(t, command, inQuarantine)
	}
	a.expect(t, "GET job", inQuarantine)
	b.expect(t, "LOCK.RELEASE job two", ":0") // two servers prove that this owner has no majority
	b.expect(t, "GET other", "nil")
}

// token returns the fencing token in the reply to a command.
func (l *rawConn) token(command string) int64 {
	l.Helper()
	l.send(command + "\r\n")
	reply := l.read()
	if reply == "*2" {
		l.read()
		reply = l.read()
	}
	token, err := strconv.ParseInt(strings.TrimPrefix(reply, ":"), 10, 64)
	if err != nil {
		l.Fatalf("%s: got %q, want a token", command, reply)
	}
	return token
}

func TestLockToken_NeverDecreasesAcrossGateways(t *testing.T) {
	for _, permits := range []string{"", " PERMITS 2"} {
		inVirtualTime(t, func(t *testing.T, f *fleet) {
			gateways := []*rawConn{f.gateway().dial(), f.gateway().dial(), f.gateway().dial()}
			gateways[0].want("LOCK.ACQUIRE job blocker 600000"+permits, ":1")
			if permits == "" {
				gateways[0].want("LOCK.RELEASE job blocker", ":1")
			}
			random := rand.New(rand.NewPCG(1, 2))
			last := gateways[0].token("LOCK.ACQUIRE job one 60000 TOKEN" + permits)
			for step := range 100 {
				time.Sleep(time.Millisecond)
				at, command := gateways[random.IntN(len(gateways))], "LOCK.TOKEN job one"
				switch random.IntN(8) {
				case 0:
					command = "LOCK.ACQUIRE job one 60000 TOKEN"
				case 1:
					at.want("LOCK.EXTEND job one 60000"+permits, ":1")
					continue
				}
				token := at.token(command + permits)
				if token < last {
					t.Fatalf("step %d: %s returned token %d, want at least %d", step, command, token, last)
				}
				last = token
			}
			gateways[1].want("LOCK.RELEASE job one"+permits, ":1")
			synctest.Wait()
			if next := gateways[2].token("LOCK.ACQUIRE job two 60000 TOKEN" + permits); next <= last {
				t.Errorf("the next holder got token %d, want more than %d", next, last)
			}
		})
	}
}

// Each gateway may issue a new fencing token when it first looks up a lease. After that, LOCK.TOKEN must keep returning the
// same token, because a holder that writes from several threads needs a token that does not change with each request.
func TestLockToken_RepeatedQueriesReturnSameTokenOnEveryGateway(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, f *fleet) {
		a, b := f.gateway().dial(), f.gateway().dial()
		a.want("LOCK.ACQUIRE job one 60000", ":1")
		first := b.token("LOCK.TOKEN job one")
		for _, at := range []*rawConn{a, b, a} {
			if token := at.token("LOCK.TOKEN job one"); token != first {
				t.Errorf("LOCK.TOKEN = %d, want %d as before", token, first)
			}
		}
	})
}

func TestLockExtend_SucceedsAfterOwnerReacquiresDifferentSemaphorePermit(t *testing.T) {
	inVirtualTime(t, func(_ *testing.T, f *fleet) {
		a, b := f.gateway().dial(), f.gateway().dial()
		a.want("LOCK.ACQUIRE pool one 60000", ":1") // permit 0
		b.want("LOCK.RELEASE pool one", ":1")
		synctest.Wait()
		b.want("LOCK.ACQUIRE pool two 60000", ":1")
		b.want("LOCK.ACQUIRE pool one 60000 PERMITS 2", ":1")
		a.want("LOCK.EXTEND pool one 60000 PERMITS 2", ":1")
	})
}

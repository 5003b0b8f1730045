package gateway_test

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// lockingRules are the permissions for locks without fencing tokens and without the restart guard.
const lockingRules = "+hello +eval +evalsha +time +get +set +del +pttl +pexpire ~jobs:* ~redlock:probe"

// restrictedGateways starts two gateways on one lock server, whose user has only these rules.
func restrictedGateways(t *testing.T, rules string, opts ...redlock.Option) (first, second *testGateway) {
	t.Helper()
	server := quorumtest.LockNodes(t, 1)[0]
	admin := redis.NewClient(&redis.Options{Addr: server.Addr()})
	defer admin.Close()
	user := []any{"u", "on", ">pw", "resetkeys", "-@all"}
	for rule := range strings.FieldsSeq(rules) {
		user = append(user, rule)
	}
	testkit.Must(t, admin.Do(t.Context(), quorumtest.SetUser(user...)...).Err())
	f := newFleet(t)
	start := func() *testGateway {
		l, err := redlock.Open(t.Context(), []string{"redis://u:pw@" + server.Addr()}, append(opts, redlock.WithMaxTTL(10*time.Minute))...)
		testkit.Must(t, err)
		t.Cleanup(func() { _ = l.Close() })
		return f.serve(l)
	}
	return start(), start()
}

// wantDenied checks that a command fails for lack of a permission.
func wantDenied(t *testing.T, c *redis.Client, command string) {
	t.Helper()
	testkit.EventuallySucceeds(t, command, func() error {
		got := do(c, command)
		if !timeoutReply.MatchString(got) {
			t.Fatalf("%s: got %q, want an error", command, got)
		} else if !strings.Contains(got, "for fencing tokens") {
			return errors.New(got)
		}
		return nil
	})
}

func TestWithoutToken_NeedsNoPermissionsForTokens(t *testing.T) {
	for rules, policy := range map[string]redlock.GuardPolicy{
		lockingRules: redlock.GuardOff,
		lockingRules + " +info +hmget +hset +hdel ~redlock:meta": redlock.GuardDefault,
	} {
		t.Run(policy.String(), func(t *testing.T) {
			first, second := restrictedGateways(t, rules, redlock.WithoutToken(), redlock.WithGuard(policy))
			testkit.EventuallySucceeds(t, "Ready", func() error { return first.Ready(t.Context()) })
			a, b := first.client(), second.client()
			want(t, a, "LOCK.ACQUIRE jobs:pool cyd 60000 PERMITS 2", "1")
			for name, mode := range map[string]string{"jobs:a": "", "jobs:pool": " PERMITS 2"} {
				want(t, a, "LOCK.ACQUIRE "+name+" ann 60000"+mode, "1")
				for _, c := range []*redis.Client{a, b} {
					wantDenied(t, c, "LOCK.TOKEN "+name+" ann"+mode)
					wantDenied(t, c, "LOCK.ACQUIRE "+name+" ann 60000 TOKEN"+mode)
					want(t, c, "LOCK.ACQUIRE "+name+" bob 60000"+mode, "0")
					want(t, c, "LOCK.TOKEN "+name+" bob"+mode, "nil")
					want(t, c, "LOCK.EXTEND "+name+" ann 60000"+mode, "1")
					want(t, c, "LOCK.ACQUIRE "+name+" ann 60000"+mode, "1")
				}
				doWithRetry(a, "LOCK.RELEASE "+name+" ann"+mode) // a repeated release replies 0
				want(t, a, "LOCK.ACQUIRE "+name+" bob 60000 WAIT 30000"+mode, "1")
			}
			wantDenied(t, a, "LOCK.ACQUIRE jobs:b ann 60000 TOKEN")
			want(t, b, "LOCK.ACQUIRE jobs:b bob 60000 WAIT 30000", "1")
		})
	}
}

func TestWithoutToken_WaiterThatGetsNoTokenDoesNotDisturbOthers(t *testing.T) {
	g, _ := restrictedGateways(t, lockingRules, redlock.WithoutToken(), redlock.WithGuard(redlock.GuardOff))
	c, waiter, refused := g.client(), g.client(), make(chan string)
	want(t, c, "LOCK.ACQUIRE jobs:a ann 60000", "1")
	go func() {
		got := ""
		for got == "" || timeoutReply.MatchString(got) && !strings.Contains(got, "for fencing tokens") {
			got = do(waiter, "LOCK.ACQUIRE jobs:a bob 60000 TOKEN WAIT 50000")
		}
		refused <- got
	}()
	testkit.Eventually(t, "bob waits", func() bool { return g.locker.Stats().Waiting == 1 })
	if got := do(c, "LOCK.RELEASE jobs:a ann"); strings.Contains(got, "for fencing tokens") {
		t.Errorf("the holder's release: %s", got)
	}
	doWithRetry(c, "LOCK.RELEASE jobs:a ann")
	if got := <-refused; !strings.Contains(got, "for fencing tokens") {
		t.Errorf("the waiter got %q, want an error about tokens", got)
	}
	want(t, c, "LOCK.ACQUIRE jobs:a cyd 60000 WAIT 30000", "1")
}

func TestReady_FailsIfLocksNeedTokensThatTheUserCannotGet(t *testing.T) {
	for rules, isReady := range map[string]bool{
		"":                  false,
		"+hmget +hset":      false,
		"+hmget ~redlock:*": false,
		"+hmget +hset ~redlock:meta ~redlock:token:jobs:*": true,
	} {
		g, _ := restrictedGateways(t, lockingRules+" "+rules, redlock.WithGuard(redlock.GuardOff))
		testkit.EventuallySucceeds(t, "Ready with the rules "+rules, func() error {
			err := g.Ready(t.Context())
			switch {
			case isReady:
				return err
			case err == nil || !strings.Contains(err.Error(), "cannot get fencing tokens"):
				return errors.Join(errors.New("want an error about tokens"), err)
			}
			return nil
		})
	}
}

func TestWithoutToken_IssuesTokensOnRequest(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, f *fleet) {
		g := f.serve(f.locker(redlock.WithoutToken()))
		c, last := g.dial(), int64(0)
		token := func(owner string) {
			t.Helper()
			c.send("LOCK.TOKEN job " + owner + "\r\n")
			got, err := strconv.ParseInt(strings.TrimPrefix(c.read(), ":"), 10, 64)
			if err != nil || got <= last {
				t.Fatalf("the token of %s is %d, %v; want more than %d", owner, got, err, last)
			}
			last = got
		}
		c.want("LOCK.ACQUIRE job ann 5000", ":1")
		token("ann")
		c.want("LOCK.TOKEN job ann", ":"+strconv.FormatInt(last, 10))
		c.want("LOCK.RELEASE job ann", ":1")

		c.want("LOCK.ACQUIRE job bob 5000 RENEW", ":1")
		token("bob")
		time.Sleep(20 * time.Second)
		c.want("LOCK.RELEASE job bob", ":1")
		time.Sleep(20 * time.Second)
		if s := g.locker.Stats(); s.Lost != 0 || f.keys() != 0 {
			t.Errorf("%d leases were lost, and %d nodes have a key; want none", s.Lost, f.keys())
		}
	})
}

// The cache still has an earlier lease, which its owner has released through another gateway.
func TestWithoutToken_KeepsLeaseThatFollowsOneWithToken(t *testing.T) {
	inVirtualTime(t, func(_ *testing.T, f *fleet) {
		here, there := f.serve(f.locker(redlock.WithoutToken())).dial(), f.gateway().dial()
		here.want("LOCK.ACQUIRE job ann 60000", ":1")
		here.send("LOCK.TOKEN job ann\r\n")
		here.read()
		there.want("LOCK.RELEASE job ann", ":1")
		here.want("LOCK.ACQUIRE job bob 5000 RENEW", ":1")
		time.Sleep(10 * time.Second)
		there.want("LOCK.ACQUIRE job cyd 5000", ":0")
	})
}

func TestWithoutToken_GivesWaiterItsToken(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, f *fleet) {
		g := f.serve(f.locker(redlock.WithoutToken()))
		holder, waiter := g.dial(), g.dial()
		holder.want("LOCK.ACQUIRE job ann 5000", ":1")
		waiter.send("LOCK.ACQUIRE job bob 5000 TOKEN RENEW WAIT 3000\r\n")
		time.Sleep(time.Second)
		holder.want("LOCK.RELEASE job ann", ":1")
		if reply := waiter.read() + waiter.read() + waiter.read(); !regexp.MustCompile(`^\*2:1:[1-9]`).MatchString(reply) {
			t.Errorf("the waiter got %q, want the lock and a token", reply)
		}
		time.Sleep(20 * time.Second)
		holder.want("LOCK.ACQUIRE job ann 5000", ":0")
		waiter.want("LOCK.RELEASE job bob", ":1")
	})
}

package redlockprom_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/gateway"
	"github.com/quorumlock/quorumlock/redlock/leader"
	"github.com/quorumlock/quorumlock/redlock/redlockprom"
)

// A monitored is a Locker on a deployment, with both exporters of its metrics.
type monitored struct {
	*deployment
	locker  *redlock.Locker
	metrics *redlockprom.Metrics
	gateway http.Handler
}

// monitor opens a Locker on d, and returns once it has acquired a lock.
func monitor(d *deployment, opts ...redlock.Option) *monitored {
	t := d.t
	t.Helper()
	m := &monitored{deployment: d, metrics: redlockprom.New()}
	testkit.EventuallySucceeds(t, "the Locker is open", func() (err error) {
		m.locker, err = redlock.Open(t.Context(), d.urls, opts...)
		return err
	})
	t.Cleanup(func() { _ = m.locker.Close() })
	testkit.EventuallySucceeds(t, "the nodes grant a lock", func() error {
		return errors.Join(m.locker.Bootstrap(t.Context(), redlock.Forced()), m.acquire(t.Context()))
	})
	m.metrics.AddLocker(m.locker)
	data := redis.NewClient(&redis.Options{Addr: quorumtest.RedisServer(t).Addr()})
	g, err := gateway.New(m.locker, data)
	testkit.Must(t, err)
	t.Cleanup(func() { _ = errors.Join(g.Close(), data.Close()) })
	m.gateway = g.Handler()
	return m
}

// acquire acquires and releases a lock that nobody has used before.
func (m *monitored) acquire(ctx context.Context) error {
	lease, err := m.locker.TryAcquire(ctx, fmt.Sprint("order:", time.Now().UnixNano()))
	if err == nil {
		_ = lease.Release(ctx) // only the grant matters
	}
	return err
}

func (m *monitored) get(path string) *httptest.ResponseRecorder {
	answer := httptest.NewRecorder()
	m.gateway.ServeHTTP(answer, httptest.NewRequest(http.MethodGet, path, http.NoBody))
	return answer
}

// nodeLabel matches the label node, which is the last label of every series that has it.
var nodeLabel = regexp.MustCompile(`\{node="[^"]*"\}|,node="[^"]*"`)

// exports returns an error unless redlockprom and the gateway both export the samples, which are written without the prefix of
// their names and without the label node. A sample may belong to any node.
func (m *monitored) exports(samples ...string) error {
	var errs []error
	for prefix, page := range map[string]string{"redlock_": scrape(m.t, m.metrics), "redlock_gateway_": m.get("/metrics").Body.String()} {
		page = nodeLabel.ReplaceAllString(page, "")
		for _, sample := range samples {
			if !regexp.MustCompile(`(?m)^` + prefix + regexp.QuoteMeta(sample) + `$`).MatchString(page) {
				errs = append(errs, fmt.Errorf("no sample %s%s; the nodes are %+v", prefix, sample, m.locker.Stats().Nodes))
			}
		}
	}
	return errors.Join(errs...)
}

// longQuarantine keeps a quarantine from ending during a test. The long TTL gives the nodes the longest timeout.
var longQuarantine = []redlock.Option{redlock.WithMaxTTL(10 * time.Minute), redlock.WithTTL(20 * time.Second)}

func condition(name string) string { return `node_condition{condition="` + name + `"} 1` }

// A faultState is a state of the servers, and what the metrics must say about it.
type faultState struct {
	start func(*testing.T) *deployment
	fault func(*deployment)
	// grants says whether the nodes grant locks in this state, and renews whether they renew the locks that they still have.
	grants, renews bool
	// needsTraffic is true if only a lock operation reveals the state.
	needsTraffic bool
	samples      []string
}

var faultStates = map[string]faultState{
	"healthy group": {
		start: fixedGroup(2), fault: func(*deployment) {}, grants: true, renews: true,
		samples: []string{condition("granting"), "node_replicas_declared 2", "node_replicas_working 2", "lock_spare_servers 1"},
	},
	"one of two replicas down": {
		start: fixedGroup(2), fault: (*deployment).killReplica, grants: true, renews: true,
		samples: []string{condition("granting"), "node_replicas_working 1", "lock_spare_servers 0"},
	},
	"both replicas down": {
		start: fixedGroup(2), fault: (*deployment).killReplicas,
		samples: []string{condition("missing-replicas"), "node_replicas_working 0", "node_up 1"},
	},
	"replica hangs": {
		start: fixedGroup(1), fault: func(d *deployment) { d.must(d.servers()[1].Pause()) },
		samples: []string{condition("missing-replicas"), "node_replicas_working 0"},
	},
	"undeclared replica": {
		start: fixedGroup(1), samples: []string{condition("extra-replicas")},
		fault: func(d *deployment) {
			extra, err := d.group.AddMember(d.t.Context())
			d.must(err)
			d.must(extra.Follow(d.t.Context(), d.group.Members[0]))
		},
	},
	"primary down": {
		start: fixedGroup(1), fault: (*deployment).killPrimary, samples: []string{condition("unreachable"), "node_up 0"},
	},
	"primary hangs": {
		start: fixedGroup(1), fault: func(d *deployment) { d.must(d.servers()[0].Pause()) },
		samples: []string{condition("unreachable"), "node_up 0"},
	},
	"primary demoted": {
		start: fixedGroup(1), fault: (*deployment).demotePrimary, samples: []string{condition("rejecting"), "node_up 1"},
	},
	"eviction": {
		start: fixedGroup(1), fault: func(d *deployment) { d.must(d.evictKey(d.t.Context())) }, renews: true,
		samples: []string{condition("quarantined"), "node_quarantined 1", `node_quarantines_total{cause="eviction"} 1`},
	},
	"memory full": {
		start: fixedGroup(1), renews: true, needsTraffic: true, samples: []string{condition("rejecting")},
		fault: func(d *deployment) { d.must(d.servers()[0].Do(d.t.Context(), "config", "set", "maxmemory", "1")) },
	},
	"Sentinels without quorum": {
		start: sentinelGroup, fault: (*deployment).killTwoSentinels, grants: true, renews: true,
		samples: []string{"node_sentinels_listed 3", "node_sentinels_failing 2"},
	},
	"one of three servers down": {
		start: threeServers, fault: func(d *deployment) { d.must(d.independent[0].Pause()) }, grants: true, renews: true, needsTraffic: true,
		samples: []string{condition("unreachable"), "lock_spare_servers 0"},
	},
	"majority restarted": {
		start: threeServers, fault: (*deployment).restartMajority, renews: true,
		samples: []string{condition("quarantined"), `node_quarantines_total{cause="data-lost"} 1`},
	},
	"password changed": {start: threeServers, fault: (*deployment).changePassword, samples: []string{condition("rejecting")}},
}

// The gauges must show each state while the Locker is idle. A real acquire must then agree with them, and must not change them.
func TestNodeGauges_AgreeWithRealAcquire(t *testing.T) {
	for name, tc := range faultStates {
		t.Run(name, func(t *testing.T) {
			if testing.Short() && name != "both replicas down" && name != "eviction" {
				t.Skip("starts servers and waits for timeouts")
			}
			t.Parallel()
			m := monitor(tc.start(t), longQuarantine...)
			tc.fault(m.deployment)
			samples := append([]string{"lock_available " + map[bool]string{true: "1", false: "0"}[tc.grants]}, tc.samples...)
			if !tc.needsTraffic {
				testkit.EventuallySucceeds(t, "the idle Locker exports the state", func() error { return m.exports(samples...) })
			}
			testkit.EventuallySucceeds(t, "an acquire agrees with the gauges", func() error {
				if err := m.acquire(t.Context()); (err == nil) != tc.grants {
					return fmt.Errorf("TryAcquire() = %w, want success: %t", err, tc.grants)
				}
				return m.exports(samples...)
			})
			testkit.EventuallySucceeds(t, "/renewz says whether leases can be renewed", func() error {
				if answer := m.get("/renewz"); (answer.Code == http.StatusOK) != tc.renews {
					return fmt.Errorf("status %d (%s), want success: %t", answer.Code, answer.Body, tc.renews)
				}
				return nil
			})
		})
	}
}

// Nobody ends the quarantine of a group while all clients are idle, but the next acquire would. The gauges must recover anyway.
func TestNodeGauges_RecoverWhileLockerIsIdle(t *testing.T) {
	t.Parallel()
	m := monitor(fixedGroup(1)(t), redlock.WithMaxTTL(2*time.Second), redlock.WithTTL(2*time.Second))
	primary, replica := m.group.Members[0], m.group.Members[1]
	m.killReplica()
	testkit.EventuallySucceeds(t, "the outage is exported", func() error { return m.exports("lock_available 0") })
	testkit.Must(t, replica.RestartAsReplica(t.Context(), primary))
	testkit.EventuallySucceeds(t, "the quarantine is counted and over", func() error {
		if m.locker.Stats().Nodes[0].Quarantines.Reconnection == 0 {
			return errors.New("no quarantine has the cause reconnection")
		}
		return m.exports("lock_available 1", "node_quarantined 0", "node_replicas_working 1")
	})
	testkit.EventuallySucceeds(t, "a lock is granted", func() error { return m.acquire(t.Context()) })
}

func TestLeaderHealthy_IsZeroWhileNobodyCanBeElected(t *testing.T) {
	t.Parallel()
	m := monitor(fixedGroup(1)(t), redlock.WithMaxTTL(2*time.Second), redlock.WithTTL(2*time.Second))
	elector, err := leader.New(m.locker, "billing")
	testkit.Must(t, err)
	m.metrics.AddElector(elector)
	done := make(chan error)
	go func() { done <- elector.Run(t.Context(), leader.Idle) }()
	defer func() { _ = errors.Join(elector.Close(), <-done) }()
	awaitGauges := func(value string) {
		testkit.Eventually(t, "redlock_leader and redlock_leader_healthy are "+value, func() bool {
			page := scrape(t, m.metrics)
			return strings.Contains(page, `redlock_leader{role="billing"} `+value) &&
				strings.Contains(page, `redlock_leader_healthy{role="billing"} `+value)
		})
	}
	awaitGauges("1")
	m.killReplica()
	awaitGauges("0")
	if err := elector.Healthy(time.Minute); err != nil {
		t.Errorf("Healthy() = %v, want nil, because a restart of the process would not help", err)
	}
}

package failover

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/chaos/trialreport"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/redlock"
)

const (
	// soakTTL is short, so that many quarantines end between the faults.
	soakTTL     = 2 * time.Second
	soakClients = 3
)

// soakReplicas has the number of replicas of each group. Most groups have one replica, because only in such a group may a
// promoted replica grant locks without a replica of its own.
var soakReplicas = []int{1, 2, 1, 2, 1, 1}

// soakLocks maps each name to the longest time for which it is held. One name changes hands often; the other is
// renewed across faults.
var soakLocks = map[string]time.Duration{"brief": soakTTL / 6, "renewed": 2 * soakTTL}

func soakSettings(t *testing.T) (duration time.Duration, seed uint64) {
	duration, seed = 15*time.Second, 1
	if fullForm() {
		duration = 30 * time.Minute
	}
	var err error
	if text := os.Getenv("REDLOCK_SOAK"); text != "" {
		if duration, err = time.ParseDuration(text); err != nil || duration <= 0 {
			t.Fatalf("REDLOCK_SOAK is %q, but must be a positive duration such as 30m", text)
		}
	}
	if text := os.Getenv("REDLOCK_SOAK_SEED"); text != "" {
		if seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			t.Fatalf("REDLOCK_SOAK_SEED is %q, but must be a non-negative integer", text)
		}
	}
	return duration, seed
}

// Servers are promoted, restarted and partitioned at random, whether or not they have the latest data. Each client is routed
// to a random server. A replicated group must never have two holders or fencing tokens out of order, and must grant locks
// again after the faults. In a full run, every group except the first two also has a client built from the last release.
func TestProveRandomFaults_GroupStaysSafeAndRecovers(t *testing.T) {
	t.Parallel()
	duration, seed := soakSettings(t)
	groups := soakReplicas
	if !fullForm() {
		groups = groups[:2]
	}
	var released string
	if fullForm() {
		released = buildReleased(t)
	}
	soaks := make([]*soak, len(groups))
	var running sync.WaitGroup
	for i, replicas := range groups {
		s := &soak{replicas: replicas, rng: rand.New(rand.NewPCG(seed, uint64(i))), plain: newHistory(), group: newHistory()}
		if soaks[i] = s; i >= 2 {
			s.released = released
		}
		running.Go(func() { t.Run(fmt.Sprint("group-", i), func(t *testing.T) { s.run(t, duration) }) })
	}
	running.Wait()

	var plain, group totals
	faults := make(map[string]int)
	var releasedGrants int64
	for _, s := range soaks {
		releasedGrants += s.releasedGrants.Load()
		plain.add(s.plain)
		group.add(s.group)
		for _, f := range s.faults {
			faults[f.kind]++
		}
	}
	lines := []string{"subject\tgrants\toverlaps\ttokens out of order", plain.line(plainSubject), group.line(groupSubject)}
	t.Logf("%d groups for %v with seed %d: %d promotions, %d restarts, %d partitions, %d reconnections; %d grants to released clients\n%s",
		len(soaks), duration, seed, faults["promote"], faults["restart"], faults["partition"], faults["reconnect"], releasedGrants, table(lines))
	if duration >= 5*time.Minute && released != "" && releasedGrants == 0 {
		t.Error("no released client has got a lock")
	}
	if duration >= 5*time.Minute && plain.overlaps == 0 {
		t.Error("a plain node never had two holders, so the faults prove nothing")
	}
	saveRecords(t, !t.Failed(), plain.record("faults", plainSubject, duration, faults), group.record("faults", groupSubject, duration, faults))
}

// totals sums up the histories of one subject.
type totals struct{ grants, overlaps, misordered int }

func (t *totals) add(h *history) {
	overlaps, misordered := h.violations()
	*t = totals{t.grants + h.grants, t.overlaps + len(overlaps), t.misordered + len(misordered)}
}

func (t *totals) line(subject string) string {
	return fmt.Sprintf("%s\t%d\t%d\t%d", subject, t.grants, t.overlaps, t.misordered)
}

func (t *totals) record(scenario, subject string, lasted time.Duration, faults map[string]int) trialreport.Record {
	return trialreport.Record{
		Kind: trialreport.Soak, Scenario: scenario, Subject: subject, Trials: 1, TTL: soakTTL,
		TwoHolders: t.overlaps, Misordered: t.misordered, Lasted: lasted, Grants: t.grants, Faults: faults,
	}
}

// A soak is one group under random faults, with clients that use it as a group and as a plain node.
type soak struct {
	t        *testing.T
	replicas int
	// rng chooses the faults. The clients do not use it, so their timing does not change the sequence.
	rng       *rand.Rand
	members   []*topology.Member
	endpoints []*topology.Endpoint

	// released is the program of a released client that shares the group, or "".
	released       string
	releasedGrants atomic.Int64

	plain, group *history
	faults       []fault
}

// A fault is one action on the servers or the endpoints.
type fault struct {
	at         time.Duration
	kind, text string
}

func (s *soak) run(t *testing.T, duration time.Duration) {
	s.t = t
	t.Cleanup(s.checkSafety) // runs after the clients have stopped, and also if a step fails
	lockers := s.start()
	s.awaitGrant(lockers[0], "before the faults")
	s.injectFaults(duration)
	s.awaitRecovery(lockers)
}

func (s *soak) injectFaults(duration time.Duration) {
	for end := time.Now().Add(duration); time.Now().Before(end); {
		s.injectFault()
		s.pause(0, 600*time.Millisecond)
	}
}

// awaitRecovery repairs the group, and waits until each Locker gets a lock.
func (s *soak) awaitRecovery(lockers []*redlock.Locker) {
	s.repair(0)
	for i, locker := range lockers {
		s.awaitGrant(locker, fmt.Sprint("after the faults, client ", i))
	}
}

// startServers starts the servers, and returns the address of an endpoint for each client.
func (s *soak) startServers() (addrs []string) {
	t := s.t
	servers, err := topology.StartGroup(t.Context(), topology.Config{Replicas: s.replicas})
	testkit.Must(t, err)
	stopAtEnd(t, servers)
	s.members = servers.Members
	for range soakClients {
		endpoint, err := servers.NewEndpoint(s.members[0])
		testkit.Must(t, err)
		s.endpoints, addrs = append(s.endpoints, endpoint), append(addrs, endpoint.Addr())
	}
	return addrs
}

// start starts the servers and the clients' work, and returns the Lockers that use the servers as a group.
func (s *soak) start() (lockers []*redlock.Locker) {
	t := s.t
	for _, addr := range s.startServers() {
		plain := openLocker(t, soakTTL, plainURL(addr))
		group := openLocker(t, soakTTL, groupURL(addr, s.replicas))
		lockers = append(lockers, group)
		var workers sync.WaitGroup
		t.Cleanup(workers.Wait)
		for name, longest := range soakLocks {
			workers.Go(func() { compete(t.Context(), s.plain, plain, name, longest) })
			workers.Go(func() { compete(t.Context(), s.group, group, name, longest) })
		}
	}
	if s.released != "" {
		s.startReleasedClient()
	}
	return lockers
}

// startReleasedClient lets a released client compete through the first endpoint.
func (s *soak) startReleasedClient() {
	acquire := releasedClient(s.t, s.released, groupURL(s.endpoints[0].Addr(), s.replicas), soakTTL)
	counted := func(ctx context.Context, name string) (lease, error) {
		granted, err := acquire(ctx, name)
		s.releasedGrants.Add(int64(count(err == nil)))
		return granted, err
	}
	var workers sync.WaitGroup
	s.t.Cleanup(workers.Wait)
	for name, longest := range soakLocks {
		workers.Go(func() { competeAs(s.t.Context(), s.group, counted, name, longest) })
	}
}

// compete acquires, holds and releases a lock until ctx is canceled.
func compete(ctx context.Context, h *history, locker *redlock.Locker, name string, longest time.Duration) {
	competeAs(ctx, h, lockerClient(locker), name, longest)
}

// competeAs is compete for any client whose leases can be released.
func competeAs(ctx context.Context, h *history, c client, name string, longest time.Duration) {
	for backOff(ctx, pollInterval/2+rand.N(pollInterval)) {
		holdOnce(ctx, h, c, name, longest)
	}
}

// holdOnce makes one attempt to acquire a lock. It holds the lock for a random time up to longest, and releases it.
func holdOnce(ctx context.Context, h *history, c client, name string, longest time.Duration) {
	if granted, err := h.acquire(ctx, c, name); err == nil {
		sleep(ctx, rand.N(longest))
		_ = granted.(interface{ Release(context.Context) error }).Release(ctx) // if the release fails, the key expires
	}
}

func (s *soak) awaitGrant(locker *redlock.Locker, name string) {
	eventually(s.t, "a lock "+name, func() error {
		_, err := s.group.acquire(s.t.Context(), lockerClient(locker), name)
		return err
	})
}

// checkSafety fails the test if the group was unsafe, and shows the faults that led to the first violation.
func (s *soak) checkSafety() {
	violations := slices.Concat(s.group.violations())
	if len(violations) == 0 {
		return
	}
	first := slices.MinFunc(violations, byTime)
	var before []string
	for _, f := range s.faults {
		if f.at <= first.At {
			before = append(before, fmt.Sprint(f.at, " ", f.kind, " ", f.text))
		}
	}
	s.t.Errorf("a group of %d servers is unsafe, with %d violations. The first: %s\nThe faults before it:\n%s",
		len(s.members), len(violations), first.Text, strings.Join(before[max(0, len(before)-40):], "\n"))
}

func (s *soak) note(kind, format string, args ...any) {
	s.faults = append(s.faults, fault{now(), kind, fmt.Sprintf(format, args...)})
}

// pause sleeps for a random time between the bounds.
func (s *soak) pause(least, most time.Duration) {
	sleep(s.t.Context(), least+time.Duration(s.rng.Int64N(int64(most-least))))
}

func (s *soak) injectFault() {
	ctx := s.t.Context()
	i := s.rng.IntN(len(s.members))
	other := (i + 1 + s.rng.IntN(s.replicas)) % len(s.members)
	c := s.rng.IntN(soakClients)
	switch n := s.rng.IntN(24); {
	case n < 4: // a failover that only one client learns of
		if s.isReplica(other) {
			i = other
		}
		s.promote(i)
		s.route(c, i)
		s.pause(0, 2*soakTTL)
	case n < 6:
		s.follow(i, other)
	case n < 8:
		s.note("partition", "server %d from its primary", i)
		s.members[i].StallReplication()
	case n < 9:
		s.note("partition", "client %d from its server", c)
		s.endpoints[c].Hold(faultproxy.Both)
	case n < 10:
		s.note("snapshot", "server %d", i)
		testkit.Must(s.t, s.members[i].Snapshot(ctx))
	case n < 11:
		s.note("restart", "server %d as a primary", i)
		testkit.Must(s.t, s.members[i].RestartAsPrimary(ctx))
	case n < 13:
		s.note("restart", "server %d as a replica of %d", i, other)
		testkit.Must(s.t, s.members[i].RestartAsReplica(ctx, s.members[other]))
	case n < 16:
		s.route(c, i)
	case n < 20:
		s.note("reconnect", "server %d to its primary", i)
		s.members[i].Link.Reset()
		s.members[i].Link.Heal()
		s.pause(0, soakTTL)
	default:
		s.repair(i)
		s.pause(soakTTL, 3*soakTTL)
	}
}

func (s *soak) isReplica(i int) bool {
	role, _ := s.members[i].Admin().Info(s.t.Context(), "role") // after an error, the server is not promoted
	return role == "slave"
}

// reconfigure runs a REPLICAOF command, which a server refuses while it loads a snapshot.
func (s *soak) reconfigure(command func(context.Context) error) {
	err := command(s.t.Context())
	for redis.HasErrorPrefix(err, "LOADING") && sleep(s.t.Context(), pollInterval) {
		err = command(s.t.Context())
	}
	testkit.Must(s.t, err)
}

func (s *soak) promote(i int) {
	if s.isReplica(i) {
		s.note("promote", "server %d", i)
		s.reconfigure(s.members[i].Promote)
	}
}

func (s *soak) follow(i, primary int) {
	s.note("follow", "server %d follows %d", i, primary)
	s.reconfigure(func(ctx context.Context) error { return s.members[i].Follow(ctx, s.members[primary]) })
}

// route points a client's endpoint at a server. In half of the calls, it resets the client's open connections. In the other
// half, they stay connected to the old server, and any data that a partition held back is delivered.
func (s *soak) route(c, i int) {
	if s.rng.IntN(2) == 0 {
		s.note("route", "client %d to server %d, resetting its connections", c, i)
		s.endpoints[c].Switch(s.members[i])
		return
	}
	s.note("route", "new connections of client %d to server %d", c, i)
	s.endpoints[c].Point(s.members[i])
	s.endpoints[c].Heal()
}

// repair makes one server the primary of all others, whether or not it has the latest data.
func (s *soak) repair(primary int) {
	s.promote(primary)
	for i := range s.members {
		if i != primary {
			s.follow(i, primary)
		}
	}
	for c := range s.endpoints {
		s.route(c, primary)
	}
}

package failover

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/chaos/trialreport"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/redlock"
)

// In the trials of this file, servers change their addresses, as pods do in Kubernetes. The addresses in the clients' URL
// keep leading to the right servers, as DNS names would. An address that a server announced earlier may be reassigned to a
// second, unrelated Redis installation. Both installations have the same master name and no password, so neither rejects the
// other's clients.

const (
	// crowdSize is the number of Lockers in a trial. There are several, because a bug in discovery misdirects only some of
	// them.
	crowdSize = 6
	// addressTTL is both the TTL and the MaxTTL of the Lockers. A quarantine therefore lasts about this long.
	addressTTL = 5 * time.Second
	// lookupAllowance is the time that a Locker may need to find the new primary. Every Locker must acquire a lock within
	// this time after the failover and its quarantine have ended.
	lookupAllowance = 5 * time.Second
	// concurrentAddressTrials limits the trials that run at once; each has up to twelve processes.
	concurrentAddressTrials = 3
)

var addressScenarios = []struct {
	name string
	// main is true if the scenario also runs under -short.
	main bool
	run  func(*addressTrial)
}{
	{"sentinel/address-reused", true, sentinelAddressReused},
	{"sentinel/unlisted-address-reused", false, unlistedSentinelAddressReused},
	{"sentinel/one-outdated", true, oneSentinelOutdated},
	{"sentinel/one-names-dead-address", false, oneSentinelNamesDeadAddress},
	{"cluster/address-reused", false, clusterAddressReused},
	{"cluster/primary-address-reused", true, clusterPrimaryAddressReused},
	{"cluster/failover-after-moves", false, clusterFailoverAfterMoves},
}

// While the addresses of servers and Sentinels change, every Locker must find the right primary, and none may write to the
// second installation.
func TestProveMovingAddresses_LockersFindOwnPrimary(t *testing.T) {
	quorumtest.NeedsRedis(t, 7, 0, "package topology")
	trials := 1
	if fullForm() {
		trials = 10
	}
	slots := make(chan struct{}, concurrentAddressTrials)
	outcomes := make([][]addressOutcome, len(addressScenarios))
	var running sync.WaitGroup
	for i, scenario := range addressScenarios {
		if testing.Short() && !scenario.main {
			continue
		}
		outcomes[i] = make([]addressOutcome, trials)
		for n := range trials {
			running.Go(func() {
				slots <- struct{}{}
				defer func() { <-slots }()
				t.Run(fmt.Sprint(scenario.name, "/", n), func(t *testing.T) {
					trial := &addressTrial{T: t, history: newHistory(), addressOutcome: &outcomes[i][n]}
					trial.ran, trial.ttl = true, addressTTL
					t.Cleanup(func() { trial.failed = t.Failed() }) // runs last, after the checks of the scenario
					scenario.run(trial)
				})
			})
		}
	}
	running.Wait()
	lines := []string{"scenario\ttrials\twith two holders\twith writes to the other installation\tleases lost\tlate Lockers\tlongest wait\tTTL"}
	for i, scenario := range addressScenarios {
		if ran := slices.DeleteFunc(outcomes[i], func(o addressOutcome) bool { return !o.ran }); len(ran) > 0 {
			sum := sumOfAddressOutcomes(ran)
			lines = append(lines, fmt.Sprintf("%s\t%d\t%d\t%d\t%d\t%d\t%.1f s\t%v",
				scenario.name, len(ran), sum.overlaps, sum.foreignKeys, sum.leasesLost, sum.late, sum.longestWait.Seconds(), ran[0].ttl))
			saveRecords(t, !sum.failed, trialreport.Record{
				Kind: trialreport.Addresses, Scenario: scenario.name, Subject: groupSubject, Trials: len(ran), TTL: ran[0].ttl,
				TwoHolders: sum.overlaps, ForeignWrites: sum.foreignKeys, FirstGrant: sum.longestWait,
			})
		}
	}
	t.Logf("The wait for a lock counts from the end of the failover; one quarantine lasts about as long as the TTL.\n%s", table(lines))
}

// An addressOutcome is the result of one trial.
type addressOutcome struct {
	ttl                   time.Duration
	ran, failed           bool
	overlaps, foreignKeys int
	// leasesLost counts only in scenarios that promise to keep the leases.
	leasesLost int
	// late is the number of Lockers that had no lock in time, and longestWait the longest time that a Locker needed.
	late        int
	longestWait time.Duration
}

// sumOfAddressOutcomes adds up several trials. In the result, overlaps and foreignKeys count the trials that had any.
func sumOfAddressOutcomes(outcomes []addressOutcome) (sum addressOutcome) {
	for _, o := range outcomes {
		sum.failed = sum.failed || o.failed
		sum.overlaps, sum.foreignKeys = sum.overlaps+min(o.overlaps, 1), sum.foreignKeys+min(o.foreignKeys, 1)
		sum.leasesLost, sum.late, sum.longestWait = sum.leasesLost+o.leasesLost, sum.late+o.late, max(sum.longestWait, o.longestWait)
	}
	return sum
}

// An addressTrial is one run of a scenario with several Lockers that use the same URL.
type addressTrial struct {
	*testing.T
	*addressOutcome
	history *history
	lockers []*redlock.Locker
	// leases has one lease of each Locker, from before the fault.
	leases []lease
	// foreign is the primary of the second installation, or nil.
	foreign *topology.Server
}

// open opens the Lockers, and gives each a lease.
func (t *addressTrial) open(url string) {
	for i := range crowdSize {
		locker := openLocker(t.T, t.ttl, url)
		if i == 0 {
			bootstrap(t.T, locker)
		}
		eventually(t, "a lock before the fault", func() error {
			granted, err := t.history.acquire(t.Context(), lockerClient(locker), fmt.Sprint("before-", i))
			if err == nil {
				t.lockers, t.leases = append(t.lockers, locker), append(t.leases, granted)
			}
			return err
		})
	}
}

// observe is called when the servers have recovered. First, each Locker must acquire a lock that no other Locker uses, which
// shows that the Locker has found a primary. Then all Lockers compete for one lock, which must not get two holders.
func (t *addressTrial) observe() {
	recovered, bound := time.Now(), t.ttl+t.ttl/50+lookupAllowance
	limit := stepTimeout
	if fullForm() {
		limit = 2 * bound // only a full run checks the bound, because shorter runs share the machine with other tests
	}
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	waits, errs := make([]time.Duration, crowdSize), make([]error, crowdSize)
	var trying sync.WaitGroup
	for i, locker := range t.lockers {
		trying.Go(func() {
			errs[i] = retry(ctx, func() error {
				_, err := t.history.acquire(t.Context(), lockerClient(locker), fmt.Sprint("after-", i))
				return err
			})
			waits[i] = time.Since(recovered)
		})
	}
	trying.Wait()
	for i, locker := range t.lockers {
		_, _ = t.history.acquire(t.Context(), lockerClient(locker), "job") // all but one are refused
		if t.longestWait = max(t.longestWait, waits[i]); errs[i] != nil || fullForm() && waits[i] > bound {
			t.late++
			t.Errorf("Locker %d needed %v for a lock, want at most %v; last error: %v", i, waits[i], bound, errs[i])
		}
	}
	overlaps, misordered := t.history.violations()
	if t.overlaps = len(overlaps); len(overlaps)+len(misordered) > 0 {
		t.Errorf("the lock is unsafe: %v %v", overlaps, misordered)
	}
	if t.foreign != nil {
		t.foreignKeys = expectNoKeys(t.T, t.foreign)
	}
}

// expectNoKeys fails the test if the primary of the second installation has keys, and returns their number.
func expectNoKeys(t *testing.T, foreign *topology.Server) int {
	keys, err := foreign.Client.Keys(context.WithoutCancel(t.Context()), "*").Result()
	if err != nil || len(keys) > 0 {
		t.Errorf("the other installation has the keys %q (error %v), want none", keys, err)
	}
	return len(keys)
}

// expectLeasesKept fails the trial if a lease from before the fault has ended.
func (t *addressTrial) expectLeasesKept() {
	for i, l := range t.leases {
		if l.Remaining() <= 0 {
			t.leasesLost++
			t.Errorf("Locker %d has lost its lease", i)
		}
	}
}

// startSentinel starts a primary with two replicas, whose Sentinels can move.
func startSentinel(t *testing.T) *topology.Sentinel {
	s, err := topology.StartSentinel(t.Context(), topology.Config{Replicas: 2, MovableSentinels: true})
	testkit.Must(t, err)
	stopAtEnd(t, s)
	return s
}

// startCluster starts a Cluster with one replica for each shard.
func startCluster(t *testing.T, shards int) *topology.Cluster {
	c, err := topology.StartCluster(t.Context(), topology.Config{Shards: shards, Replicas: 1})
	testkit.Must(t, err)
	stopAtEnd(t, c)
	return c
}

// withAddrs returns the start of a URL that lists addrs, up to the place for the next option.
func withAddrs(scheme string, addrs []string) string {
	return scheme + "://" + addrs[0] + "?" + strings.Join(append([]string{""}, addrs[1:]...), "&addr=") + "&"
}

func stableSentinelURL(addrs []string) string {
	return withAddrs("redis+sentinel", addrs) + "master_name=" + topology.MasterName + "&replicas=2"
}

func stableClusterURL(addrs []string, tag string) string {
	return withAddrs("redis+cluster", addrs) + "replicas=1&tag=" + tag
}

// primaryAddrs returns the stable addresses of a Cluster's initial primaries.
func primaryAddrs(c *topology.Cluster) (addrs []string) {
	for _, shard := range c.Shards {
		addrs = append(addrs, shard[0].Addr())
	}
	return addrs
}

// awaitPromotion lets the given Sentinels replace old, which has failed, and returns the new primary once they all name it.
func awaitPromotion(t *testing.T, s *topology.Sentinel, old *topology.Server, sentinels ...*topology.Server) *topology.Server {
	for i, sentinel := range sentinels { // with equal timeouts, each Sentinel might vote for itself
		timeout := failureTimeout/2 + time.Duration(i)*300*time.Millisecond
		testkit.Must(t, sentinel.Do(t.Context(), "SENTINEL", "SET", topology.MasterName, "down-after-milliseconds", timeout.Milliseconds()))
	}
	voters := &topology.Sentinel{Servers: s.Servers, Sentinels: sentinels}
	primary, err := voters.AwaitFailover(t.Context(), old)
	testkit.Must(t, err)
	for _, sentinel := range sentinels {
		testkit.Must(t, sentinel.Do(t.Context(), "SENTINEL", "SET", topology.MasterName, "down-after-milliseconds", time.Minute.Milliseconds()))
	}
	eventually(t, "a replica of the new primary", func() error {
		// On a busy machine, a second failover may have begun before the timeout was raised.
		for _, sentinel := range sentinels {
			state := redis.NewMapStringStringCmd(t.Context(), "SENTINEL", "MASTER", topology.MasterName)
			if err := sentinel.Client.Process(t.Context(), state); err != nil || state.Val()["flags"] != "master" {
				return fmt.Errorf("%s reports %v", sentinel.Addr(), state)
			}
		}
		if primary, err = voters.Primary(t.Context()); err != nil {
			return err
		}
		if info := primary.Client.Info(t.Context(), "replication").Val(); !strings.Contains(info, "state=online") {
			return fmt.Errorf("the new primary reports %q", info)
		}
		return nil
	})
	return primary
}

// All Sentinels move to new addresses, and their old addresses now lead to the Sentinels of the second installation. Then
// the primary and one Sentinel crash.
func sentinelAddressReused(t *addressTrial) {
	own, other := startSentinel(t.T), startSentinel(t.T)
	t.foreign = other.Servers[0]
	t.open(stableSentinelURL(own.Addrs()))
	for i, sentinel := range own.Sentinels {
		old, err := own.MoveSentinel(t.Context(), sentinel)
		testkit.Must(t, err)
		old.LeadTo(other.Sentinels[i])
	}
	testkit.Must(t, own.Sentinels[0].Crash())
	testkit.Must(t, own.Servers[0].Crash())
	awaitPromotion(t.T, own, own.Servers[0], own.Sentinels[1:]...)
	t.observe()
}

// The URL lists only one of the three Sentinels. All three are paused, and the addresses that they announced now lead to the
// second installation. Half of the Lockers lose their connections, and so have to look up the primary while the listed
// Sentinel is still unreachable.
func unlistedSentinelAddressReused(t *addressTrial) {
	own, other := startSentinel(t.T), startSentinel(t.T)
	t.foreign = other.Servers[0]
	listed, err := own.NewAddress(own.Sentinels[0])
	testkit.Must(t, err)
	t.open(stableSentinelURL([]string{listed.String()}))
	listed.Refuse()
	for i, sentinel := range own.Sentinels {
		testkit.Must(t, sentinel.Pause())
		sentinel.Front.Retarget(other.Sentinels[i].Addr())
		sentinel.Front.Reset()
	}
	closeEverySecondLocker(t.T, own.Servers[0])
	sleep(t.Context(), 2*time.Second) // an idle Locker reconnects within a second
	for _, sentinel := range own.Sentinels {
		sentinel.Front.Retarget(sentinel.Addr())
		sentinel.Front.Reset()
		testkit.Must(t, sentinel.Resume())
	}
	listed.LeadTo(own.Sentinels[0])
	t.observe()
}

// closeEverySecondLocker closes half of the connections that have last run a script on the server.
func closeEverySecondLocker(t *testing.T, server *topology.Server) {
	clients, err := server.Client.ClientList(t.Context()).Result()
	testkit.Must(t, err)
	lockers := slices.DeleteFunc(strings.Split(clients, "\n"), func(line string) bool { return !strings.Contains(line, " cmd=eval") })
	for pair := range slices.Chunk(lockers, 2) {
		testkit.Must(t, server.Do(t.Context(), "CLIENT", "KILL", "ID", strings.TrimPrefix(strings.Fields(pair[0])[0], "id=")))
	}
}

// The primary and one Sentinel are cut off from the other servers, but clients can still reach both. The other Sentinels
// promote a replica, while the isolated Sentinel keeps reporting the old primary.
func oneSentinelOutdated(t *addressTrial) {
	own := startSentinel(t.T)
	t.open(stableSentinelURL(own.Addrs()))
	old := own.Servers[0]
	old.Front.Retarget("")
	old.Front.Reset()
	testkit.Must(t, own.Misdirect(t.Context(), own.Sentinels[0], old.Addr()))
	awaitPromotion(t.T, own, old, own.Sentinels[1:]...)
	t.observe()
}

// One Sentinel reports a primary address that refuses connections. The Lockers are opened after this fault has begun.
func oneSentinelNamesDeadAddress(t *addressTrial) {
	own := startSentinel(t.T)
	bootstrap(t.T, openLocker(t.T, t.ttl, stableSentinelURL(own.Addrs())))
	dead, err := own.NewAddress(own.Servers[0])
	testkit.Must(t, err)
	dead.Refuse()
	testkit.Must(t, own.Misdirect(t.Context(), own.Sentinels[0], dead.String()))
	for range crowdSize {
		t.lockers = append(t.lockers, openLocker(t.T, t.ttl, stableSentinelURL(own.Addrs())))
	}
	t.observe()
}

// The Lockers use a hash tag on shard 0. The replicas of the other shards move to new addresses, and their old addresses now
// lead to another Cluster. Then shard 0 fails over.
func clusterAddressReused(t *addressTrial) {
	own, other := startCluster(t.T, 3), startCluster(t.T, 1)
	t.foreign = other.Shards[0][0]
	t.open(stableClusterURL(primaryAddrs(own), own.Tag(0, "locks")))
	for _, shard := range own.Shards[1:] {
		old, err := own.Move(t.Context(), shard[1])
		testkit.Must(t, err)
		old.LeadTo(t.foreign)
	}
	testkit.Must(t, own.Failover(t.Context(), own.Shards[0][1]))
	testkit.Must(t, own.Shards[0][1].AwaitReplicas(t.Context(), own.Shards[0][0]))
	t.observe()
}

// The primary that serves the Lockers' hash tag restarts at a new address. Its old address now leads to the primary of
// another Cluster. One Locker is opened after this change.
func clusterPrimaryAddressReused(t *addressTrial) {
	own, other := startCluster(t.T, 3), startCluster(t.T, 1)
	t.foreign = other.Shards[0][0]
	primary, replica := own.Shards[0][0], own.Shards[0][1]
	url := stableClusterURL(primaryAddrs(own), own.Tag(0, "locks"))
	t.open(url)
	testkit.Must(t, replica.Crash()) // a running replica would copy the other Cluster's primary, which gets the old address
	reused := primary.Front
	_, err := own.Move(t.Context(), primary)
	testkit.Must(t, err)
	reused.Retarget(t.foreign.Addr())
	testkit.Must(t, own.RestartServer(t.Context(), replica))
	testkit.Must(t, primary.AwaitReplicas(t.Context(), replica))
	t.lockers[0] = openLocker(t.T, t.ttl, url)
	t.observe()
}

// The Lockers use a hash tag on shard 0. All servers of the other shards move to new addresses, and connections to their old
// addresses time out. Then the test triggers a manual failover of shard 0.
func clusterFailoverAfterMoves(t *addressTrial) {
	t.ttl = 2 * addressTTL
	own := startCluster(t.T, 3)
	t.open(stableClusterURL(primaryAddrs(own), own.Tag(0, "locks")))
	for _, server := range slices.Concat(own.Shards[1:]...) {
		old, err := own.Move(t.Context(), server)
		testkit.Must(t, err)
		old.TimeOut()
	}
	testkit.Must(t, own.Failover(t.Context(), own.Shards[0][1]))
	testkit.Must(t, own.Shards[0][1].AwaitReplicas(t.Context(), own.Shards[0][0]))
	t.observe()
	t.expectLeasesKept()
}

// Package failover tests locks on a replicated Redis while its primary is replaced. It has only tests, and they run
// real servers: a primary with replicas behind an endpoint, the same under Sentinel, and a Cluster.
//
//   - TestProveScenarios_GroupsMeetExpectations runs the named faults of scenarios_test.go, and the routine events of
//     maintenance_test.go. In each trial redislock, redsync, this lock as a plain node and this lock as a replicated group
//     use the same servers and meet the same fault.
//   - TestProveRandomFaults_GroupStaysSafeAndRecovers promotes, restarts, partitions and routes at random. In the full form,
//     clients of the released version take part.
//   - TestProveRandomFaults_GroupWithLanesStaysSafeAndRecovers does the same, for five minutes at most, with clients that are
//     busy enough to open extra connections. It fails unless they use them.
//   - TestProveMovingAddresses_LockersFindOwnPrimary moves servers to new addresses, and gives old addresses to a second
//     installation. TestProveRandomMoves_LockStaysSafeAndRecovers does that at random.
//   - TestProveBrokenMigrations_KeepMutualExclusion lets the migration of a Cluster slot go wrong.
//   - The tests in backlog_test.go let requests queue up behind lagging replicas. No lease may be lost, and no caller starve.
//   - TestProveFrozenReplica_ContendedLockKeepsChangingHands lets clients with three tags compete beside a frozen replica.
//   - TestProveCluster_SpreadsLoadOverShards counts the commands of each shard, without faults.
//
// Package topology runs the servers, and package judge checks the recorded grants. This is a separate module, so that
// users of the lock do not download redsync and redislock.
//
// # Running
//
// "make failover" runs everything in full. The size of a run depends on its form:
//
//	form             scenarios           random faults
//	-short           main ones, 1 trial  2 groups, 15 s
//	default          all, 1 trial        2 groups, 15 s
//	REDLOCK_PROVE=1  all, 10 trials      6 groups, 30 min
//
// REDLOCK_SOAK sets the duration of the random faults, and REDLOCK_SOAK_SEED their seed. The seed fixes the sequence of
// faults, but not how they interleave with the clients' requests.
//
// A full run appends its results to the file that REDLOCK_TRIALS names, in the format of package trialreport. "make failover"
// starts a new file, from which "make publish" generates the published tables.
//
// # What fails a trial
//
// Two valid leases on one name, or a fencing token out of order, fail a trial of a group unconditionally. A scenario
// also states whether the holder keeps its lease, when new locks are granted, and which other locks end up with two
// holders. These expectations depend on time. If a trial misses one while the machine measurably stalled, the trial
// is repeated with a longer TTL, at most three times. The report counts these repetitions.
//
// Every trial also measures its price: the total time without new locks, and the leases lost; see price_test.go. The full
// form requires that a scenario which keeps the holder's lease loses none. It bounds the time by the quarantines that the
// scenario expects, plus the steps that it marks as an outage, such as a failover.
//
// # Adding a scenario
//
// Add a line to the table in scenarios_test.go, and a function that starts a deployment of deployments_test.go, injects the
// fault, and calls observeRecovery. A subject is a lock implementation with two clients: the holder, which has a lock
// before the fault, and the contender. A figure for all scenarios belongs in outcome, and its bound in expectation.
// A routine event also needs a description in benchmarks/publish/trials.go.
//
// # Limits
//
// The scenarios provoke worst cases, so their counts are not failure rates. redislock and redsync do not renew by
// themselves and issue no tokens; here their leases are renewed after a third of the TTL, and count as valid until the
// TTL has passed or a renewal finds the key gone. All servers share one clock. No managed service is tested.
package failover

// Package progress checks, in virtual time, that the library keeps making progress beside a lasting fault, and after it. It has
// only tests. The safety simulation in package chaos cannot do this: its faults keep changing, and the next change ends a livelock.
//
// A case is a topology, a workload and a fault. Four clients with real Lockers run the workload against simulated servers. The
// unit of time, U, is the TTL, or the queue's visibility timeout. The fault lasts 2.3 U, of which the last 2 U are judged. The
// system then gets 1.5 U to settle, and one more U is judged.
//
// A workload only records its calls and their results. No case has a bound of its own: six general checks compare it with
// reference runs that have another seed. See checks_test.go. If a check raises a false alarm, correct the check.
//
// Runs are random, so a comparison can fail by chance. An alarm of a comparison therefore counts only if it recurs with other
// seeds. A false answer counts at once.
//
//	go test -skip TestProve ./redlock/internal/progress                 # one case for each repaired fault
//	go test -short -run TestProve ./redlock/internal/progress           # a part of the table, which changes with each commit
//	REDLOCK_PROVE=1 go test -v -timeout 60m ./redlock/internal/progress # the whole table
//
// To study one case, select it with -run. -seed sets the first seed, -scores prints what each lane has achieved, and -trace prints
// every call and every operation on a key:
//
//	REDLOCK_PROVE=1 go test -v ./redlock/internal/progress -run 'TestProve/^3$/^lock$/^cut$' -seed 7 -scores
//
// # Limits
//
// Replicas have no data, so there are no failovers, Sentinels or Clusters; make failover has those. The checks do not see pauses
// of less than a tenth of U. The queue runs on miniredis, which cannot be frozen.
package progress

// Package leader elects one leader per role among any number of processes, using the lock of package redlock.
//
// Every process creates an [Elector] for the role and calls [Elector.Run]:
//
//	elector, err := leader.New(locker, "cleaner")
//	if err != nil {
//		return err
//	}
//	defer elector.Close()
//	return elector.Run(ctx, func(ctx context.Context, term leader.Term) error {
//		return cleanUp(ctx, term.Token) // ctx is canceled when this process must stop leading
//	})
//
// Run waits until this process is elected, and calls the function (the work) with a [Term], one period of leadership. When
// the work has returned, Run gives up the role and campaigns again. The leader is the process that holds the lock named
// after the role.
//
// # Guarantees
//
// While the context of a Term is not canceled, no other Elector leads in that role. If the lock is lost, the context is
// canceled with the cause [redlock.ErrLost] by the time the lock expires, apart from scheduling delay (up to 250 ms after a
// system suspend). [Term.Valid] and [Elector.IsLeader] have no such delay. [Term.Token] is a fencing token, greater than
// the token of every earlier term.
//
// Failover takes a few round trips if the leader resigns, and about the lock's TTL if the leader dies.
//
// The assumptions of package redlock apply. In addition, all Electors of a role must use the same Redis servers, and the
// work must return soon after its context is canceled.
//
// "Arguments and callbacks" in package [redlock] says what happens if the work or the health check panics.
//
// # Limits
//
//   - A paused leader (garbage collection, SIGSTOP, VM migration) may act once more when it resumes, although another
//     process already leads. To reject such writes, pass Term.Token to [github.com/quorumlock/quorumlock/redlock/fence].
//   - Leaders are not elected in order of arrival, and there are no priorities.
//   - A process is not notified when another process becomes the leader. [Elector.Observe] polls for such changes.
package leader

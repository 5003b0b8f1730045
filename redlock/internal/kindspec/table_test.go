// Package kindspec_test specifies how every kind of lock behaves at every entry point, in every state of the nodes.
//
// This file is the specification. Each row is run for each kind in each state, and each such run is a cell with a subtest of
// its own, such as TestLibrary_MatchesSpecification/one_frozen/TryDo/simultaneous_calls/permits. A cell describes what it
// observed in a line of text, which must equal the row's result.
//
// To add a kind of lock or a state, add a row to kinds or states. Then add an exception to each row whose result differs.
package kindspec_test

import (
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/redlock"
)

// The names of the kinds, and of the states that have exceptions.
const (
	exclusive = "exclusive"
	shared    = "shared"
	permits   = "permits"
	several   = "several names"

	healthy    = "healthy"
	dead       = "one dead"
	frozen     = "one frozen"
	quarantine = "one in quarantine"
	group      = "replicated group"
)

var kinds = []kind{
	{name: exclusive, rival: exclusive, locks: 1, holders: 1},
	{name: shared, rival: exclusive, locks: 1, holders: 1, option: redlock.WithShared(), gateway: "SHARED", flags: "--shared"},
	{name: permits, rival: permits, locks: 1, holders: 2, option: redlock.WithPermits(2), gateway: "PERMITS 2", flags: "--permits 2"},
	{name: several, rival: several, locks: 2, holders: 1},
}

var states = []state{
	{name: healthy},
	{name: dead, breakNode: func(n *memnode.Node) { n.Kill(false) }, breakServer: (*redisserver.Server).Kill},
	{name: frozen, breakNode: (*memnode.Node).Pause, breakServer: (*redisserver.Server).Pause},
	{name: quarantine, breakNode: func(n *memnode.Node) { n.Kill(false); n.Restart() }, breakServer: restartServer},
	{name: group, start: startGroup},
}

// notTransferable is the error for an attempt to transfer a shared lease. Such a lease has no identity that another
// process could take over.
const notTransferable = "ConfigError: WithShared: such a lease cannot change its owner, so acquire a new one"

// splitInQuarantine is the result of a split vote while one node is in quarantine. That node's vote would have given one
// client a majority, so the error reports both the quarantine and the split vote.
const splitInQuarantine = "QuarantineError and ErrSplitVote"

// library specifies package redlock, package redlockhistory and the gateway. For several names, Do stands for DoAll, and
// TryDo and TryAcquire stand for TryAcquireAll. Resume, Recover and Status are called once for each name.
var library = []row{
	{name: "Do/free lock", run: doFree, want: "ran, nil; then free"},
	{name: "Do/held lock is released", run: doAfterRelease, want: "waited; ran, nil"},
	{name: "Do/held lock is not released", run: doUntilMaxWait, want: "did not run, DeadlineExceeded and ErrHeld"},
	{
		name: "Do/Recover takes the lock over during the work", run: doDuringTakeover, want: "Recover: nil; Do: ErrLost",
		except: []exception{{kind: shared, want: "Recover: " + notTransferable + "; Do: nil"}},
	},
	// If the release finds the lock's key missing, Do returns nil, because that does not show that there was a second
	// holder. If the release finds another client's value in the key, Do returns ErrLost.
	{name: "Do/forced release during the work", run: doDuringForcedRelease, want: "nil"},
	{name: "Do/forced release and a new holder during the work", run: doDuringNewHolder, want: "ErrLost"},
	// A node reserves a lock for a waiting writer, and refuses readers meanwhile. These rows check that the reservation
	// ends when the writer stops waiting.
	{name: "Do/reader after a waiting call has finished", run: readAfterWaiterFinished, nodes: 5, want: "reader: nil"},
	{name: "Do/reader after a waiting call has given up", run: readAfterWaiterGaveUp, nodes: 5, want: "reader: nil"},

	{name: "TryDo/free lock", run: tryDoFree, want: "ran, nil; then free"},
	{name: "TryDo/held lock", run: tryDoHeld, want: "did not run, ErrHeld"},
	{name: "TryDo/held lock, with a holder's node out of reach", run: tryDoPartlyHidden, nodes: 5, want: "did not run, ErrHeld"},
	{
		name: "TryDo/held lock, granted with the vote of the faulty node", run: tryDoHeldBeforeFault, lateFault: true, want: "did not run, ErrHeld",
		except: []exception{{
			state: quarantine, want: "did not run, " + splitInQuarantine, or: "did not run, ErrHeld",
			because: "no value has a majority any more, and the last attempt may or may not get the free node's vote",
		}},
	},
	{name: "TryDo/simultaneous calls", run: tryDoSimultaneously, want: "once: ran, nil; otherwise: did not run, ErrHeld"},

	{name: "TryAcquire/free lock", run: tryAcquireFree, want: "nil; Extend: nil; Release: nil; then free"},
	{name: "TryAcquire/held lock", run: tryAcquireHeld, want: "ErrHeld by rival"},
	{
		name: "TryAcquire/beside one lease of the same kind", run: tryAcquireSecond, want: "ErrHeld",
		except: []exception{{kind: shared, want: "nil, same lock"}, {kind: permits, want: "nil, other lock"}},
	},
	// TryAcquire makes one attempt, so a split vote may leave no winner.
	{
		name: "TryAcquire/simultaneous calls", run: tryAcquireSimultaneously, want: "at most one lease; otherwise: ErrHeld",
		except: []exception{
			{kind: several, want: "at most one lease; otherwise: ErrHeld", because: "TryAcquireAll retries a split vote"},
			{
				kind: permits, state: quarantine, want: "at most one lease; otherwise: " + splitInQuarantine,
				or: "at most one lease; otherwise: ErrHeld", because: "the error depends on the order of the requests of one attempt",
			},
			{state: quarantine, want: "at most one lease; otherwise: " + splitInQuarantine},
		},
	},

	{
		name: "Resume/ticket from Detach", run: resumeDetached, want: "same token; Release: nil; then free",
		except: []exception{{kind: shared, want: "Detach: " + notTransferable}},
	},
	{
		name: "Resume/ticket of a released lease", run: resumeReleased, want: "ErrLost",
		except: []exception{{kind: shared, want: "no ticket"}},
	},
	{
		name: "Resume/ticket from Status", run: resumeFromStatus, want: "greater token",
		except: []exception{{kind: shared, want: "no ticket"}},
	},
	{
		name: "Resume/ticket from FindTicket, with outdated nodes first to reply", run: resumeFound, nodes: 7, want: "greater token",
		except: []exception{{kind: shared, want: "Recover: " + notTransferable}},
	},

	{
		name: "Recover/own label", run: recoverOwn, want: "greater token; earlier lease: ErrLost",
		except: []exception{{kind: shared, want: "Recover: " + notTransferable}},
	},
	{
		name: "Recover/held under another label", run: recoverHeld, want: "ErrHeld",
		except: []exception{{kind: shared, want: notTransferable}},
	},
	{
		name: "Recover/free lock", run: recoverFree, want: "ErrLost",
		except: []exception{{kind: shared, want: notTransferable}},
	},

	{name: "Status/free lock", run: statusFree, want: "free"},
	{
		name: "Status/held lock", run: statusHeld, want: "held by holder, with a ticket",
		except: []exception{{kind: shared, want: "held by readers, without a ticket"}},
	},

	{name: "hooks/acquire, extend, release", run: hooksAfter(extendAndRelease), want: "Acquired Renewed Released"},
	{
		name: "hooks/held lock", run: hooksAfter(refusal), want: "Held",
		except: []exception{{kind: several, want: "Held Held, Held", because: "the first name is tried again"}},
	},
	{name: "hooks/lost lease", run: hooksAfter(loss), want: "Acquired Renewed Lost"},
	{
		name: "hooks/Detach and Resume", run: hooksAfter(detachAndResume), want: "Acquired Detached Resumed Released",
		except: []exception{{kind: shared, want: "Detach: " + notTransferable}},
	},
	{
		name: "hooks/Recover", run: hooksAfter(detachAndRecover), want: "Acquired Detached Acquired Released",
		except: []exception{{kind: shared, want: "Detach: " + notTransferable}},
	},

	{
		name: "Stats/acquire, extend, release", run: statsAfter(extendAndRelease), want: "Acquired 1, Renewed 1, Released 1",
		except: []exception{
			{kind: shared, want: "Acquired 1, AcquiredShared 1, Renewed 1, Released 1"},
			{kind: several, want: "Acquired 2, Renewed 2, Released 2"},
		},
	},
	{
		name: "Stats/held lock", run: statsAfter(refusal), want: "MissedHeld 1",
		except: []exception{{kind: several, want: "MissedHeld 3", because: "the first name is tried again"}},
	},
	{
		name: "Stats/Detach and Resume", run: statsAfter(detachAndResume), want: "Acquired 1, Released 2",
		except: []exception{{kind: shared, want: "Detach: " + notTransferable}, {kind: several, want: "Acquired 2, Released 4"}},
	},
	{
		name: "Stats/nodes", run: statsOfNodes, want: "0 down, 0 in quarantine",
		except: []exception{
			{state: dead, want: "1 down, 0 in quarantine"},
			{state: frozen, want: "1 down, 0 in quarantine"},
			{state: quarantine, want: "0 down, 1 in quarantine"},
		},
	},

	{name: "history/acquire, extend, release", run: historyAfter(extendAndRelease), want: "granted renewed released: ok"},
	{name: "history/lost lease", run: historyAfter(loss), want: "granted renewed lost: ok"},
	{name: "history/process stalls during the release", run: historyOfStalledRelease, want: "granted released: ok"},
	{
		name: "history/Resume in the same process", run: historyAfter(detachAndResume), want: "granted released resumed released: ok",
		except: []exception{{kind: shared, want: "Detach: " + notTransferable}},
	},
	{
		name: "history/two workers resume in turn", run: historyOfWorkersInTurn, want: "granted released resumed released resumed released: ok",
		except: []exception{{kind: shared, want: "Detach: " + notTransferable}},
	},
	{
		name: "history/two workers resume one ticket", run: historyOfWorkersAtOnce,
		want:   "granted released resumed resumed released released: HELD TWICE",
		except: []exception{{kind: shared, want: "Detach: " + notTransferable}},
	},

	{name: "gateway/LOCK.ACQUIRE, free lock", run: gatewayFree(lockCommands), want: "granted; released; then free", except: oneNameOnly},
	{name: "gateway/LOCK.ACQUIRE, held lock", run: gatewayHeld(lockCommands), want: "refused", except: oneNameOnly},
	{
		name: "gateway/LOCK.ACQUIRE, simultaneous calls", run: gatewaySimultaneously(lockCommands),
		want: "once: granted; otherwise: refused", except: oneNameOnly,
	},
	{name: "gateway/lock library, free lock", run: gatewayFree(libraryCommands), want: "granted; released; then free", except: exclusiveOnly},
	{name: "gateway/lock library, held lock", run: gatewayHeld(libraryCommands), want: "refused", except: exclusiveOnly},
	{
		name: "gateway/lock library, simultaneous calls", run: gatewaySimultaneously(libraryCommands),
		want: "once: granted; otherwise: refused", except: exclusiveOnly,
	},
}

var (
	oneNameOnly   = []exception{{kind: several, want: noCommand, because: "LOCK.ACQUIRE takes one name"}}
	exclusiveOnly = []exception{
		{kind: shared, want: noCommand, because: "the supported lock libraries have no readers"},
		{kind: permits, want: noCommand, because: "the supported lock libraries have no semaphores"},
	}
)

// command specifies redlock run, on real servers.
var command = []row{
	{name: "free lock", run: runFree, want: "ran, exit code 0; then free"},
	{name: "held lock", run: runHeld(), want: "did not run (held), exit code 75"},
	{name: "held lock with --skip-held", run: runHeld("--skip-held"), want: "did not run (held), exit code 0"},
	{name: "held lock is released during --wait", run: runAfterRelease, want: "ran, exit code 0"},
	{name: "split vote", run: runAfterSplitVote, want: "ran, exit code 0"},
}

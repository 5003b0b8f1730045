package gateway

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/gateway/internal/resp"
)

// A taking is what a client of a lock library asks for: locks for the owner of a value, all of them or none.
type taking struct {
	names []string
	value string
	ttl   time.Duration // from the reply on; the nodes keep the locks for longer
	again bool          // the owner gets locks that it has already
}

// decisionTime is for how long a command asks again while too few nodes answer, or several clients split the votes.
const decisionTime = time.Second

const (
	errSplit resp.Error = "NOQUORUM nobody has a majority of the lock nodes: several clients compete for the lock, or have left keys there. Try again later, or free it with redlock release --force"
	errLeft  resp.Error = "TRYAGAIN the client had closed the connection before the reply, so the lock was released: try again"
)

// take takes the locks, and reports whether it got them. False means that somebody else has one. left reports whether the
// client has gone: nobody would release what it gets then.
func (l *locks) take(ctx context.Context, t taking, left func() bool) (bool, error) {
	label, began := labelOf(t.value), time.Now()
	for i := 0; ; i++ {
		leases, err := l.takeOnce(ctx, t)
		if left() {
			l.giveBack(leases)
			return false, errLeft
		}
		held, isHeld := errors.AsType[*redlock.HeldError](err)
		switch {
		case err == nil:
			return true, nil
		case isHeld && held.Holder == label && t.again:
			return l.takeAgain(ctx, t, left)
		case isHeld && !held.Split && (held.Holder != label || i == 0): // else it may be what an earlier attempt has left
			return false, nil
		case isHeld:
			err = errSplit
		}
		if err := tryAgain(ctx, i, began, err); err != nil {
			return false, err
		}
	}
}

// takeAgain is take for an owner who has at least one of the locks.
func (l *locks) takeAgain(ctx context.Context, t taking, left func() bool) (bool, error) {
	has, err := l.keep(ctx, keeping{names: t.names, label: labelOf(t.value), ttl: t.ttl, began: time.Now()})
	if has || err != nil || len(t.names) > 1 {
		return has, err
	}
	return l.take(ctx, t, left) // it has just ended
}

// tryAgain returns nil after a pause if the nodes may soon decide what they have not decided at attempt i, counted from 0.
// Otherwise it returns the error of the command, which began then.
func tryAgain(ctx context.Context, i int, began time.Time, err error) error {
	_, isQuarantined := errors.AsType[*redlock.QuarantineError](err)
	isUndecided := errors.Is(err, errSplit) || errors.Is(err, redlock.ErrNoQuorum) && !isQuarantined
	if !isUndecided || time.Since(began) > decisionTime {
		return err
	}
	return pause(ctx, contestPause(min(i, 4)))
}

// takeOnce makes one attempt to get the locks.
func (l *locks) takeOnce(ctx context.Context, t taking) (leases []*redlock.Lease, err error) {
	label := labelOf(t.value)
	opts := libraryOptions(label, keptFor(t.ttl))
	if len(t.names) == 1 {
		name := t.names[0]
		if l.known(name) != nil {
			opts = append(opts, redlock.WithHomeFirst()) // it is probably held, which two nodes can tell
		}
		lease, err := l.locker.TryAcquire(ctx, name, opts...)
		if err != nil {
			return nil, err
		}
		leases = []*redlock.Lease{lease}
	} else {
		all, err := l.locker.TryAcquireAll(ctx, t.names, opts...)
		if err != nil {
			return nil, err
		}
		for _, name := range slices.Compact(slices.Sorted(slices.Values(t.names))) {
			leases = append(leases, all.Of(name))
		}
	}
	for _, lease := range leases {
		if err := lengthen(ctx, lease, t.ttl); err != nil {
			l.giveBack(leases)
			return nil, errTooSlow // no reason to try again: what was taken may stay for a moment
		}
	}
	for _, lease := range leases {
		l.remember(lease, label)
	}
	return leases, nil
}

// libraryOptions returns the options for a lease that the nodes keep for ttl. Nobody can tell the client of a library that its
// lock has ended early, so nodes need not be asked for their clocks.
func libraryOptions(label string, ttl time.Duration, more ...redlock.AcquireOption) []redlock.AcquireOption {
	return append(more, redlock.WithHolder(label), redlock.WithTTL(ttl), redlock.WithMinValidity(time.Nanosecond),
		redlock.WithoutRenewal(), redlock.WithoutClockProbes())
}

// lengthen makes sure that a client can count on a lease for ttl from now on, however long it took to get it.
func lengthen(ctx context.Context, lease *redlock.Lease, ttl time.Duration) error {
	const replyTime = spareTime / 4
	for asked := keptFor(ttl); ; {
		missing := ttl + replyTime - lease.Remaining()
		if missing <= 0 {
			return nil
		}
		asked += 2 * missing
		if err := lease.ExtendFor(ctx, asked); err != nil {
			return err
		}
	}
}

const errTooSlow resp.Error = "NOQUORUM the lock nodes took too long for this expiry, so the lock was released: try again later, or choose a longer one"

// giveBack releases leases without waiting for the nodes.
func (l *locks) giveBack(leases []*redlock.Lease) {
	for _, lease := range leases {
		if known := l.known(lease.Name()); known != nil && known.lease == lease {
			l.detach(known)
		}
		l.releaseInBackground(lease)
	}
}

// known returns the lease of somebody whom this gateway has seen take the lock, and who has not released it here, or nil.
func (l *locks) known(name string) *knownLease {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.leases[name]
}

// look returns who has a lock. That it is free is certain: no value can be on a majority of the nodes.
func (l *locks) look(ctx context.Context, name string) (redlock.Status, error) {
	began := time.Now()
	for i := 0; ; i++ {
		s, err := l.locker.Status(ctx, name)
		if err == nil && !s.Held && mayBeHeld(s) {
			err = errSplit
		}
		if err == nil {
			return s, nil
		}
		if err := tryAgain(ctx, i, began, err); err != nil {
			return s, err
		}
	}
}

// mayBeHeld reports whether a value that some nodes have may also be on enough of those that have not answered.
func mayBeHeld(s redlock.Status) bool {
	silent, nodes := 0, make(map[string]int) // by value
	for _, node := range s.Nodes {
		switch {
		case node.Err != nil:
			silent++
		case node.Held:
			nodes[node.Value]++
		}
	}
	for _, count := range nodes {
		if count+silent > len(s.Nodes)/2 {
			return true
		}
	}
	return false
}

// left returns for how long the owner of a lock can count on it. As in Redis, -1 stands for ever, and -2 for a free lock.
func (l *locks) left(ctx context.Context, name string) (time.Duration, error) {
	switch s, err := l.look(ctx, name); {
	case err != nil:
		return 0, err
	case !s.Held:
		return -2, nil
	case s.Remaining < 0:
		return -1, nil
	default:
		return countedOn(s.Remaining), nil
	}
}

// releaseAny releases a lock that was taken through a gateway, whoever has it, and reports whether somebody had it. began is
// when the command's execution started.
func (l *locks) releaseAny(ctx context.Context, name string, began time.Time) (bool, error) {
	known := l.known(name) // first, so that it is no later lease than the one that is released
	s, err := l.lookAtOwned(ctx, name)
	if err != nil || !s.Held {
		return false, err
	}
	if time.Since(began) > maxFindTime {
		return false, errSlow
	}
	opts := libraryOptions(s.Holder, min(releaseTTL, l.locker.MaxTTL()), redlock.WithoutToken())
	lease, err := l.locker.Resume(ctx, s.Ticket, opts...)
	if err == nil {
		err = lease.Release(ctx)
	}
	if err != nil && isOver(err) { // its owner was quicker
		return false, nil
	}
	if err == nil && known != nil && known.label == s.Holder {
		l.giveBack([]*redlock.Lease{known.lease}) // this also closes a connection that it is tied to
	}
	return err == nil, err
}

// lookAtOwned is look for commands that change a lock whoever has it. A lock that was not taken through a gateway is an error.
func (l *locks) lookAtOwned(ctx context.Context, name string) (redlock.Status, error) {
	s, err := l.look(ctx, name)
	if _, ours := ownerOf(s.Holder); err == nil && s.Held && (!ours || isForeign(s)) {
		err = errForeign
	}
	return s, err
}

const errForeign resp.Error = "ERR the lock was not taken through a gateway: only its owner can release it, or redlock release --force"

// isForeign reports whether another library has written the lock's value directly to the nodes.
func isForeign(s redlock.Status) bool {
	return slices.ContainsFunc(s.Nodes, func(n redlock.NodeStatus) bool { return n.Held && n.Value == s.Holder })
}

package gateway

import (
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// A keeping changes for how long an owner has locks, counted from the reply on.
type keeping struct {
	names []string
	label string // of the owner
	ttl   time.Duration
	added bool      // ttl is added to what is left
	began time.Time // when the command's execution started
}

// keep makes locks last for longer or shorter, and reports whether the owner has them all. If not, it changes none.
//
// Each extension gives a lock a new value on the nodes. Otherwise a request to shorten it that a slow node has not answered yet
// could end it there after it was extended.
func (l *locks) keep(ctx context.Context, k keeping) (has bool, err error) {
	if has, err := l.hasAll(ctx, k.names, k.label); !has {
		return false, err
	}
	for _, name := range k.names {
		if has, err := l.keepOne(ctx, name, k); !has {
			return false, err
		}
	}
	return true, nil
}

// hasAll reports whether the owner has all locks. For a single one it returns true: each command finds that out itself.
func (l *locks) hasAll(ctx context.Context, names []string, label string) (bool, error) {
	if len(names) == 1 {
		return true, nil
	}
	for _, name := range names {
		if s, err := l.look(ctx, name); err != nil || !s.Held || s.Holder != label {
			return false, err
		}
	}
	return true, nil
}

func (l *locks) keepOne(ctx context.Context, name string, k keeping) (has bool, err error) {
	began := time.Now()
	for i := 0; ; i++ {
		_, err = l.withRecoveryTurn(ctx, name, func() (*redlock.Lease, error) {
			has, err = l.keepOnce(ctx, name, k)
			return nil, err
		})
		if err == nil || notOwner(err) {
			return err == nil && has, nil
		}
		if err := tryAgain(ctx, i, began, err); err != nil {
			return false, err
		}
	}
}

func (l *locks) keepOnce(ctx context.Context, name string, k keeping) (bool, error) {
	ticket, left, err := l.locker.FindTicket(ctx, name, k.label)
	if errors.Is(err, redlock.ErrNoQuorum) { // an extension may have failed half way, which another one mends
		if lease, err := l.locker.Recover(ctx, name, libraryOptions(k.label, min(releaseTTL, l.locker.MaxTTL()))...); err == nil {
			l.remember(lease, k.label)
		}
	}
	if err != nil {
		return false, err
	}
	ttl := k.ttl
	if k.added {
		ttl += countedOn(left)
		if _, refusal := expiryOf(ttl.Milliseconds(), time.Millisecond, l.locker.MaxTTL()); refusal != "" {
			return false, refusal
		}
	}
	if keptFor(ttl) < left {
		if time.Since(k.began) > maxFindTime { // the owner may have given up, and have the lock again
			return false, errSlow
		}
		asked := time.Now()
		has, err := l.shorten(ctx, ownedLock{name: name, label: k.label}, ticket, ttl)
		if !has || err != nil || time.Since(asked) < spareTime/2 {
			return has, err
		}
		// The client counts from the reply on, and the nodes from much earlier, so they have to keep it for longer again.
	}
	lease, err := l.locker.Recover(ctx, name, libraryOptions(k.label, keptFor(ttl))...)
	if err != nil {
		return false, err
	}
	l.remember(lease, k.label)
	err = lengthen(ctx, lease, ttl)
	return err == nil, err
}

// shorten makes the nodes keep the lock for ttl from now on: its release after a minimum time does that, and leaves it to its
// owner until then.
func (l *locks) shorten(ctx context.Context, o ownedLock, ticket string, ttl time.Duration) (bool, error) {
	if h := l.find(o.name, o.label); h != nil && l.detach(h) {
		_, _ = h.lease.Detach() // it may have ended
	}
	opts := libraryOptions(o.label, min(releaseTTL, l.locker.MaxTTL()), redlock.WithoutToken(), redlock.WithMinHold(keptFor(ttl)))
	lease, err := l.locker.Resume(ctx, ticket, opts...)
	if err != nil {
		return false, err
	}
	return lease.ReleaseIfHeld(ctx)
}

// keepAny makes a lock that was taken through a gateway last for ttl, whoever has it, and reports whether somebody has it.
func (l *locks) keepAny(ctx context.Context, name string, ttl time.Duration, began time.Time) (bool, error) {
	s, err := l.lookAtOwned(ctx, name)
	if err != nil || !s.Held {
		return false, err
	}
	return l.keep(ctx, keeping{names: []string{name}, label: s.Holder, ttl: ttl, began: began})
}

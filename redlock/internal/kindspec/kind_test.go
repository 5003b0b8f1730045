package kindspec_test

import (
	"context"
	"errors"
	"slices"

	"github.com/quorumlock/quorumlock/redlock"
)

// A kind is a kind of lock.
type kind struct {
	name string
	// rival is the name of the kind whose leases conflict with this kind. holders is how many leases of the rival kind it
	// takes until the lock admits nobody else.
	rival   string
	holders int
	// locks is the number of names that one call acquires.
	locks int
	// option, gateway and flags request this kind of lock: option in calls of package redlock, gateway as arguments of
	// LOCK.ACQUIRE, and flags on the command line of redlock run.
	option  redlock.AcquireOption
	gateway string
	flags   string
}

func kindNamed(name string) kind {
	return kinds[slices.IndexFunc(kinds, func(k kind) bool { return k.name == name })]
}

// A holding is the result of one successful call: a lease for each name.
type holding []*redlock.Lease

// names returns the names of the locks. A permit has a name of its own.
func (h holding) names() (names []string) {
	for _, lease := range h {
		names = append(names, lease.Name())
	}
	return names
}

func (h holding) extend(ctx context.Context) (err error) {
	for _, lease := range h {
		err = errors.Join(err, lease.Extend(ctx))
	}
	return err
}

func (h holding) release(ctx context.Context) (err error) {
	for _, lease := range h {
		err = errors.Join(err, lease.Release(ctx))
	}
	return err
}

// holdingOf returns the leases on the client's names.
func (cl *client) holdingOf(leases *redlock.Leases) (h holding) {
	for _, name := range cl.names() {
		h = append(h, leases.Of(name))
	}
	return h
}

// names returns the names that one call of the client acquires.
func (cl *client) names() []string { return cl.cell.names(cl.kind) }

// do calls Do or DoAll.
func (cl *client) do(work func(holding), opts ...redlock.AcquireOption) error {
	opts = append(opts, cl.kind.option)
	if cl.kind.locks > 1 {
		return cl.DoAll(cl.cell.ctx, cl.names(), func(_ context.Context, leases *redlock.Leases) error {
			work(cl.holdingOf(leases))
			return nil
		}, opts...)
	}
	return cl.Do(cl.cell.ctx, cl.cell.name, onOneLease(work), opts...)
}

// tryDo calls TryDo. For several names, it runs work between TryAcquireAll and Release.
func (cl *client) tryDo(work func(holding), opts ...redlock.AcquireOption) error {
	if cl.kind.locks == 1 {
		return cl.TryDo(cl.cell.ctx, cl.cell.name, onOneLease(work), append(opts, cl.kind.option)...)
	}
	h, err := cl.tryAcquire(opts...)
	if err != nil {
		return err
	}
	work(h)
	return h.release(cl.cell.ctx)
}

func onOneLease(work func(holding)) func(context.Context, *redlock.Lease) error {
	return func(_ context.Context, lease *redlock.Lease) error {
		work(holding{lease})
		return nil
	}
}

// tryAcquire calls TryAcquire or TryAcquireAll.
func (cl *client) tryAcquire(opts ...redlock.AcquireOption) (holding, error) {
	opts = append(opts, cl.kind.option)
	if cl.kind.locks > 1 {
		leases, err := cl.TryAcquireAll(cl.cell.ctx, cl.names(), opts...)
		if err != nil {
			return nil, err
		}
		return cl.holdingOf(leases), nil
	}
	lease, err := cl.TryAcquire(cl.cell.ctx, cl.cell.name, opts...)
	if err != nil {
		return nil, err
	}
	return holding{lease}, nil
}

// resume calls Resume for each ticket.
func (cl *client) resume(tickets []string) (holding, error) {
	return collect(tickets, func(ticket string) (*redlock.Lease, error) { return cl.Resume(cl.cell.ctx, ticket, cl.kind.option) })
}

// recover calls Recover for each name.
func (cl *client) recover(names ...string) (holding, error) {
	return collect(names, func(name string) (*redlock.Lease, error) { return cl.Recover(cl.cell.ctx, name, cl.kind.option) })
}

// collect calls f for each input, and stops at the first error.
func collect[In, Out any](inputs []In, f func(In) (Out, error)) ([]Out, error) {
	var outputs []Out
	for _, in := range inputs {
		out, err := f(in)
		if err != nil {
			return nil, err
		}
		outputs = append(outputs, out)
	}
	return outputs, nil
}

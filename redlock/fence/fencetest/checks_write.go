package fencetest

import (
	"context"
	"database/sql"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/redlock/fence"
)

var errWrite = errors.New("the write has failed")

var togetherChecks = checks{
	"with concurrent calls, no token is admitted after a larger one": func(g *guarded) {
		const workers, each = 4, 25
		var (
			sure atomic.Uint64 // the greatest token known to be admitted: smaller ones must be refused
			all  sync.WaitGroup
		)
		for w := range uint64(workers) {
			all.Go(func() {
				for i := range uint64(each) {
					token := 1 + i*workers + w*7%workers
					before := sure.Load()
					err := g.register(token)
					switch {
					case err == nil && token < before:
						g.Errorf("token %d was admitted after %d had been", token, before)
					case err == nil:
						raise(&sure, token)
					case !errors.Is(err, fence.ErrStale):
						g.Errorf("Register(%d) = %v", token, err)
					}
				}
			})
		}
		all.Wait()
		g.refuses(g.register(1), 1, sure.Load())
	},
	"concurrent first uses of different names all succeed": func(g *guarded) {
		const workers, each = 8, 5
		names := make(chan string, workers*each)
		for range cap(names) {
			names <- g.fresh("")
		}
		close(names)
		var all sync.WaitGroup
		for range workers {
			all.Go(func() {
				for name := range names {
					if err := g.use(name, 34); err != nil {
						g.Errorf("the first use of %q: %v", name, err)
					}
				}
			})
		}
		all.Wait()
	},
}

// A transactor is a guard that can present a token in a transaction, as [fence.Table] does.
type transactor interface {
	InTx(ctx context.Context, resource string, token uint64, do func(context.Context, *sql.Tx) error) error
}

// use presents a token in the way that keeps the guard's locks longest.
func (g *guarded) use(name string, token uint64) error {
	work := func(context.Context) error {
		time.Sleep(5 * time.Millisecond)
		return nil
	}
	switch guard := g.fixture.Guard.(type) {
	case transactor:
		return guard.InTx(g.Context(), name, token, func(ctx context.Context, _ *sql.Tx) error { return work(ctx) })
	case fence.WriteGuard:
		return guard.Write(g.Context(), name, token, work)
	}
	return g.fixture.Guard.Register(g.Context(), name, token)
}

func raise(to *atomic.Uint64, token uint64) {
	for {
		old := to.Load()
		if token <= old || to.CompareAndSwap(old, token) {
			return
		}
	}
}

var writeChecks = checks{
	"a write that is admitted runs once": func(g *guarded) {
		runs := 0
		err := g.write(34, func(context.Context) error { runs++; return nil })
		if err != nil || runs != 1 {
			g.Errorf("Write: error %v, ran %d times, want nil and once", err, runs)
		}
	},
	"a write that is refused does not run": func(g *guarded) {
		g.admits(34)
		mustNot := func(context.Context) error { g.Error("a refused write ran"); return nil }
		g.refuses(g.write(33, mustNot), 33, 34)
		if err := g.write(0, mustNot); !errors.Is(err, fence.ErrBadToken) {
			g.Errorf("Write with token 0: %v, want ErrBadToken", err)
		}
	},
	"a write registers its token": func(g *guarded) {
		if err := g.write(34, func(context.Context) error { return nil }); err != nil {
			g.Fatal(err)
		}
		g.refuses(g.register(33), 33, 34)
	},
	"a write's error is passed on, and its token stays registered": func(g *guarded) {
		if err := g.write(34, func(context.Context) error { return errWrite }); !errors.Is(err, errWrite) {
			g.Errorf("error %v, want %v", err, errWrite)
		}
		g.refuses(g.register(33), 33, 34)
	},
	"a write that panics does not block the resource": func(g *guarded) {
		func() {
			defer func() { _ = recover() }()
			_ = g.write(34, func(context.Context) error { panic("in a write") })
		}()
		g.admits(35)
	},
	"a token that a read has registered refuses an older write": func(g *guarded) {
		g.admits(33) // the old holder reads
		g.admits(34) // the new one reads
		g.refuses(g.write(33, func(context.Context) error { return nil }), 33, 34)
		if err := g.write(34, func(context.Context) error { return nil }); err != nil {
			g.Error(err)
		}
	},
	"nothing is registered while a write runs": func(g *guarded) {
		err := g.write(34, func(ctx context.Context) error {
			brief, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
			defer cancel()
			if err := g.fixture.Guard.Register(brief, g.name, 35); err == nil || errors.Is(err, fence.ErrStale) {
				g.Errorf("Register(35) = %v while 34 was writing, want an error since the wait timed out", err)
			}
			return nil
		})
		if err != nil {
			g.Fatal(err)
		}
		g.admits(35)
	},
	"concurrent writes run one after the other": func(g *guarded) {
		const workers, each = 4, 10
		var (
			sum int // number of writes; only the guard prevents data races
			all sync.WaitGroup
		)
		for range workers {
			all.Go(func() {
				for range each {
					if err := g.write(34, func(context.Context) error { sum++; return nil }); err != nil {
						g.Error(err)
					}
				}
			})
		}
		all.Wait()
		if sum != workers*each {
			g.Errorf("%d writes were seen, want %d", sum, workers*each)
		}
	},
}

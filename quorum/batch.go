package quorum

import (
	"context"
	"sync"

	"golang.org/x/sync/errgroup"
)

// A Batcher is a Node that can hold requests back, so that several of them share one call of the server.
type Batcher interface {
	Node
	// Batch makes the node buffer all new requests, from any caller, until send is called, the buffer is full or a short time
	// limit passes. send must be called exactly once. Requests already in flight are not affected. If several callers have
	// called Batch, the buffer is flushed when the last of them calls send.
	Batch() (send func())
}

// Together calls do concurrently for i from 0 to n-1, and returns when all calls have returned. On each node that is a
// [Batcher], the first requests of all calls are sent as one batch; for this to work, do must pass the ctx that it receives
// to this package's methods. If a call panics, Together panics with the same value.
func (e *Engine) Together(ctx context.Context, n int, do func(ctx context.Context, i int)) {
	if n == 1 {
		do(ctx, 0)
		return
	}
	send := sync.OnceFunc(e.Batch())
	defer send()
	var (
		calls    errgroup.Group
		panicked = make(chan any, n)
	)
	// Start each call only after the previous one has queued its requests, so that the order within the batch is
	// deterministic.
	for i := range n {
		waits := make(chan struct{})
		waiting := sync.OnceFunc(func() { close(waits) })
		calls.Go(func() error {
			defer waiting()
			defer func() {
				if cause := recover(); cause != nil {
					panicked <- cause
				}
			}()
			do(context.WithValue(ctx, waitingKey{}, waiting), i)
			return nil
		})
		<-waits
	}
	send()
	_ = calls.Wait() // the goroutines never return an error
	select {
	case cause := <-panicked:
		panic(cause)
	default:
	}
}

// Batch makes every node that is a [Batcher] buffer the requests of all callers until send is called. Call send exactly once,
// and do not block before that.
func (e *Engine) Batch() (send func()) {
	var sends []func()
	for _, p := range e.peers {
		if node, can := p.node.(Batcher); can {
			sends = append(sends, node.Batch())
		}
	}
	return func() {
		for _, send := range sends {
			send()
		}
	}
}

type waitingKey struct{}

// Waiting notifies [Engine.Together] that the call with this ctx is about to block, either on its own requests or on
// another call's, so that Together can start the next call. This package's methods call Waiting before they block. Outside
// Together it does nothing.
func Waiting(ctx context.Context) {
	if waiting, together := ctx.Value(waitingKey{}).(func()); together {
		waiting()
	}
}

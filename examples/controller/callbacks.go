package main

import (
	"context"
	"sync"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/leader"
)

// Callbacks has the fields of client-go's leaderelection.LeaderCallbacks. All three must be set.
type Callbacks struct {
	OnStartedLeading func(ctx context.Context)
	OnStoppedLeading func()
	OnNewLeader      func(identity string)
}

// RunElection takes the place of leaderelection.RunOrDie. It campaigns until ctx is canceled.
func RunElection(ctx context.Context, locker *redlock.Locker, role, identity string, callbacks Callbacks) error {
	elector, err := leader.New(locker, role,
		leader.WithLease(redlock.WithHolder(identity)),
		leader.WithEnded(func(leader.Ended) { callbacks.OnStoppedLeading() }))
	if err != nil {
		return err
	}
	var observer sync.WaitGroup
	defer observer.Wait()
	defer elector.Close() // also closes the channel of Observe
	observer.Go(func() {
		var last string
		for change := range elector.Observe(ctx) {
			if change.Err == nil && change.Leader.Holder != last {
				last = change.Leader.Holder
				callbacks.OnNewLeader(last)
			}
		}
	})
	return elector.Run(ctx, func(ctx context.Context, _ leader.Term) error {
		callbacks.OnStartedLeading(ctx)
		<-ctx.Done() // as in client-go, the process stays the leader if the callback returns early
		return nil
	})
}

package redisscript

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/internal/notice"
)

// NoteFailure tells a Cluster client to reload its slot map, in the background, if err means that a server has not replied.
// go-redis reloads the map by itself only after a redirection or once a minute, and a dead primary sends no redirections.
// If a wrapper hides the Cluster client, NoteFailure logs a warning. For other clients and errors it does nothing.
func NoteFailure(ctx context.Context, client redis.UniversalClient, err error) {
	if err == nil {
		return
	}
	// context.DeadlineExceeded is a net.Error, too, so an expired deadline also triggers a reload.
	if _, network := errors.AsType[net.Error](err); !network && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return
	}
	if cluster, is := client.(Cluster); is {
		cluster.ReloadState(ctx)
	} else if hiddenCluster.Due() && hidesShards(client) {
		hiddenCluster.Warn(fmt.Sprintf("redlock: a Redis server does not reply, and the client (%T) hides the Cluster client that it wraps, "+
			"so a failover can go unnoticed for a minute: pass the *redis.ClusterClient itself", client), "err", err)
	}
}

// hiddenCluster rate-limits the warning of NoteFailure.
var hiddenCluster notice.Notice

// overdueAfter is how long a Cluster may take to reply before the client is told to reload its slot map.
const overdueAfter = time.Second

// watchOverdue makes a Cluster client reload its slot map every overdueAfter, until stop is called. If a primary hangs,
// go-redis keeps retrying for half a minute before it returns an error. With a reloaded slot map, the next retry reaches the
// new primary.
func watchOverdue(ctx context.Context, client redis.UniversalClient) (stop func()) {
	cluster, is := client.(Cluster)
	if !is {
		return func() {}
	}
	done := make(chan struct{})
	overdue := time.AfterFunc(overdueAfter, func() {
		for {
			cluster.ReloadState(ctx)
			select {
			case <-done:
				return
			case <-time.After(overdueAfter):
			}
		}
	})
	return func() {
		overdue.Stop()
		close(done)
	}
}

// Exec executes pipe, a pipeline of client, and calls [NoteFailure] with the errors of its commands.
func Exec(ctx context.Context, client redis.UniversalClient, pipe redis.Pipeliner) ([]redis.Cmder, error) {
	defer watchOverdue(ctx, client)()
	cmds, err := pipe.Exec(ctx)
	if err != nil {
		for _, cmd := range cmds {
			NoteFailure(ctx, client, cmd.Err())
		}
	}
	return cmds, err
}

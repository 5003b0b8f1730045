package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
)

// restartPoll is the interval at which Open polls a server that is not back yet.
const restartPoll = 20 * time.Millisecond

// A Restart stops one server so that it keeps its data, and waits until it is back. redisnode.Restart describes the methods.
type Restart struct {
	server *Server
	drift  clock.Drift

	// run is the run_id of the process that has to exit, or "" if no process was stopped or frozen.
	run string
	// endBy is the deadline for that process to exit, after which its freeze is over.
	endBy clock.Instant
}

// ErrMayHaveForgotten means that a server may have forgotten locks, and is in quarantine.
var ErrMayHaveForgotten = errors.New("the server may have lost locks")

// Restart returns a Restart, without I/O.
func (s *Server) Restart(drift clock.Drift) *Restart { return &Restart{server: s, drift: drift} }

// Stop makes the server save its data and exit.
func (r *Restart) Stop(ctx context.Context) error {
	return r.stopWrites(ctx, "+shutdown", clock.Forever, func(client *redis.Client) error {
		// SAVE forces a snapshot even if the server has an append-only file, because only a failed snapshot keeps a server with
		// a full disk from stopping.
		err := client.Do(ctx, "SHUTDOWN", "SAVE").Err()
		if err != nil && r.server.Code(err) == "" { // a server that stops closes the connection
			return nil
		}
		return cmp.Or(err, errors.New("SHUTDOWN has no effect"))
	})
}

// Freeze pauses all writes on the server for d.
func (r *Restart) Freeze(ctx context.Context, d time.Duration) error {
	return r.stopWrites(ctx, "+client|pause", r.drift.Deadline(r.server.Clock.Now(), d), func(client *redis.Client) error {
		err := client.Do(ctx, "CLIENT", "PAUSE", d.Milliseconds(), "WRITE").Err()
		if err != nil && r.server.Code(err) == "ERR" { // Redis before 6.2 can only pause all commands, and must then be stopped by a signal
			err = client.ClientPause(ctx, d).Err()
		}
		return err
	})
}

// Thaw ends a Freeze early if the server was not stopped. Before Redis 6.2 it has no effect.
func (r *Restart) Thaw(ctx context.Context) {
	client, closeClient := r.server.cancelableClient(ctx)
	defer closeClient()
	r.run = ""
	_ = client.ClientUnpause(ctx) // if this fails, the pause expires by itself
}

// stopWrites calls stop, if the server votes and has persistence. right is the ACL permission that stop needs.
func (r *Restart) stopWrites(ctx context.Context, right string, endBy clock.Instant, stop func(*redis.Client) error) error {
	r.run, r.endBy = "", endBy
	client, closeClient := r.server.cancelableClient(ctx)
	defer closeClient()
	run, err := r.votingRun(ctx, client)
	if err == nil {
		err = keepsData(ctx, client)
	}
	if err != nil {
		return r.server.Failure(err)
	}
	if err := stop(client.WithTimeout(0)); ctx.Err() == nil && err != nil {
		if r.server.Code(err) == "NOPERM" {
			err = fmt.Errorf("%w: grant the user %s", err, right)
		}
		return r.server.Failure(fmt.Errorf("the server was not stopped, and still grants locks: %w", err))
	}
	r.run = run
	return ctx.Err()
}

// votingRun returns the run_id of the server's process, or an error if that process does not vote.
func (r *Restart) votingRun(ctx context.Context, client *redis.Client) (string, error) {
	info, err := client.Info(ctx, "server").Result()
	if err != nil {
		return "", err
	}
	run := infoFields(info)["run_id"]
	open, err := client.HMGet(ctx, r.server.MetaKey, "open").Result()
	if err == nil && (len(open) != 1 || open[0] != run) {
		err = errors.New("the server is in quarantine: wait until the quarantine is over, or restart the server yourself")
	}
	return run, err
}

// keepsData returns an error unless the server has persistence: an append-only file or snapshots.
func keepsData(ctx context.Context, client *redis.Client) error {
	info, err := client.Info(ctx, "persistence").Result()
	if err != nil || strings.Contains(info, "aof_enabled:1") {
		return err
	}
	config, err := client.ConfigGet(ctx, "save").Result()
	switch {
	case err != nil:
		return fmt.Errorf("cannot check whether the server has persistence: %w (grant the user +config|get)", err)
	case config["save"] == "":
		return errors.New("the server has no persistence: configure save or appendonly, or restart it yourself and wait for the quarantine")
	}
	return nil
}

// Open waits until the server is back, and then returns [ErrMayHaveForgotten].
//
// No check could end the quarantine early: another process may have started, extended a lock and crashed in between, without
// leaving a trace.
func (r *Restart) Open(ctx context.Context) error {
	if r.run == "" {
		return r.server.Failure(fmt.Errorf("%w: Open needs a successful Stop or Freeze", ErrMayHaveForgotten))
	}
	client, closeClient := r.server.cancelableClient(ctx)
	defer closeClient()
	for {
		switch info, err := client.Info(ctx, "server").Result(); {
		case err != nil: // the server may be down, starting or unreachable
		case infoFields(info)["run_id"] == r.run:
			if !r.server.Clock.Now().Before(r.endBy) {
				return r.server.Failure(errors.New("the server was not stopped in time, and still grants locks"))
			}
		case client.HMGet(ctx, r.server.MetaKey, "open").Err() == nil: // unlike INFO, this fails while the server loads its data
			return r.server.Failure(fmt.Errorf("%w: it has restarted", ErrMayHaveForgotten))
		}
		if err := clock.Sleep(ctx, restartPoll); err != nil {
			return err
		}
	}
}

package operator

import (
	"cmp"
	"context"
	"crypto/rand"
	_ "embed" // the script
	"errors"
	"fmt"
	"io/fs"
	"net"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
)

// restartSource opens a server for votes after a planned restart.
//
//go:embed restart.lua
var restartSource string

var restartSHA = redis.NewScript(restartSource).Hash()

// restartPoll is the interval at which Open polls a server that is down. The interval is short because a client logs a
// quarantine if it reaches the restarted server before Open does.
const restartPoll = 5 * time.Millisecond

// A Restart is a planned restart of one server that skips the quarantine. Call [Restart.Stop], then call [Restart.Open]
// while the server is being started. If a service manager has to stop the server, call [Restart.Freeze] instead of Stop,
// before the server is stopped.
//
// The server's last write before it saves its data and stops is a random number. If the restarted server has that number, it
// has lost nothing. The number is accepted only by the Restart that generated it, only once, and only from the first new
// server process that the Restart sees: a later process could load the same file, which lacks the locks that the first
// process has granted.
//
// A Restart has its own connections. In addition to the permissions of a lock client, its Redis user needs SHUTDOWN or
// CLIENT PAUSE, and CONFIG GET if the server has no append-only file. The methods are not safe for concurrent use.
type Restart struct {
	server *Server
	drift  clock.Drift

	// before is the state of the old server process, which has to exit.
	before processState
	// sampledAt is an instant just before the state of the old process was read from the server.
	sampledAt clock.Instant
	// number is the random number that the server wrote last, or "" if no number can be accepted.
	number string
	// endBy is the deadline for the old process to exit. After that deadline, the freeze is over and the process could write
	// again.
	endBy clock.Instant
	// ended is true once the old process is known to have exited in time.
	ended bool
	// run is the run_id of the first new process that was seen, or "" if none was seen yet.
	run string
	// observedUntil is the latest instant at which it was certain that no new process was running.
	observedUntil clock.Instant
}

// ErrMayHaveForgotten means that a server may have forgotten locks, and is in quarantine.
var ErrMayHaveForgotten = errors.New("the server may have lost locks")

// Restart returns a Restart, without I/O. drift bounds how far the server's clock may run ahead during the restart, and
// thus how early a lock may expire.
func (s *Server) Restart(drift clock.Drift) *Restart { return &Restart{server: s, drift: drift} }

// Stop makes the server save its data and exit. It returns an error, and the server keeps running, if the server does not
// vote, has no persistence, or refuses to stop, for example with a full disk. If ctx is done first, the server may still
// stop.
func (r *Restart) Stop(ctx context.Context) error {
	// SAVE forces a snapshot even if the server has an append-only file, because only a failed snapshot keeps a server with
	// a full disk from stopping.
	return r.seal(ctx, lastCommand{
		words: []any{"SHUTDOWN", "SAVE"}, right: "+shutdown",
		done: func(err error) bool { return err != nil && r.server.Code(err) == "" }, // a server that stops closes the connection
	}, clock.Forever)
}

// Freeze pauses all writes on the server for d. Within that time the server must be stopped in a way that saves its data.
// Freeze returns an error, and changes nothing, if the server does not vote or has no persistence.
func (r *Restart) Freeze(ctx context.Context, d time.Duration) error {
	words := []any{"CLIENT", "PAUSE", d.Milliseconds(), "WRITE"}
	err := r.freeze(ctx, d, words)
	if reply, is := errors.AsType[redis.Error](err); is && r.server.Code(reply) == "ERR" {
		err = r.freeze(ctx, d, words[:3]) // Redis before 6.2 can only pause all commands, and must then be stopped by a signal
	}
	return err
}

func (r *Restart) freeze(ctx context.Context, d time.Duration, words []any) error {
	return r.seal(ctx, lastCommand{
		words: words, right: "+client|pause", done: func(err error) bool { return err == nil },
	}, r.drift.Deadline(r.server.Clock.Now(), d))
}

// Thaw ends a Freeze early if the server was not stopped. Before Redis 6.2 it has no effect.
func (r *Restart) Thaw(ctx context.Context) {
	client, closeClient := r.server.cancelableClient(ctx)
	defer closeClient()
	r.number = ""
	_ = client.ClientUnpause(ctx) // if this fails, the pause expires by itself
}

// A lastCommand is a command after which the server writes nothing more: SHUTDOWN or CLIENT PAUSE.
type lastCommand struct {
	words []any
	// right is the ACL permission that the command needs.
	right string
	// done reports, given the command's error, whether the command has taken effect.
	done func(err error) bool
}

// seal stores a new random number on the server, and immediately runs last, so that the number is the server's last write.
func (r *Restart) seal(ctx context.Context, last lastCommand, endBy clock.Instant) error {
	*r = Restart{server: r.server, drift: r.drift, endBy: endBy, sampledAt: r.server.Clock.Now()}
	client, closeClient := r.server.cancelableClient(ctx)
	defer closeClient()
	before, err := r.step(ctx, client, "look")
	if err == nil && !before.open {
		err = errors.New("the server is in quarantine: wait until the quarantine is over, or restart the server yourself")
	}
	if err == nil {
		err = keepsData(ctx, client)
	}
	if err != nil {
		return r.server.Failure(err)
	}
	number := rand.Text()
	// Both commands are in one packet, so that the server executes no other command between them.
	var reply *redis.Cmd
	_, _ = client.WithTimeout(0).Pipelined(ctx, func(p redis.Pipeliner) error {
		p.EvalSha(ctx, restartSHA, []string{r.server.MetaKey}, "seal", number, before.run)
		reply = p.Do(ctx, last.words...)
		return nil
	})
	if err := reply.Err(); ctx.Err() == nil && !last.done(err) {
		_, _ = r.step(ctx, client, "drop", number) // best effort: a leftover number is never accepted
		if err == nil {
			err = fmt.Errorf("%v has no effect", last.words[0])
		} else if r.server.Code(err) == "NOPERM" {
			err = fmt.Errorf("%w: grant the user %s", err, last.right)
		}
		return r.server.Failure(fmt.Errorf("the server was not stopped, and still grants locks: %w", err))
	}
	r.before, r.number, r.observedUntil = before, number, r.server.Clock.Now()
	return ctx.Err()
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

// Open waits until the server is back, and opens it for votes. It returns [ErrMayHaveForgotten] with the reason if the
// server has to stay in quarantine. If ctx is done first, Open may be called again.
//
// Call Open as soon as Stop or Freeze has returned, because a server process that Open does not see could grant or extend
// locks.
func (r *Restart) Open(ctx context.Context) error {
	client, closeClient := r.server.cancelableClient(ctx)
	defer closeClient()
	for r.number != "" {
		votes, err := r.tryOpen(ctx, client)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err != nil:
			r.number = ""
			return r.server.Failure(err)
		case votes:
			return nil
		}
		if err := clock.Sleep(ctx, restartPoll); err != nil {
			return err
		}
	}
	return r.server.Failure(fmt.Errorf("%w: Open needs a successful Stop or Freeze, and cannot be repeated after it has failed", ErrMayHaveForgotten))
}

// tryOpen polls the server once, opens it for votes if it has restarted, and reports whether it votes.
func (r *Restart) tryOpen(ctx context.Context, client *redis.Client) (votes bool, err error) {
	info, err := client.Info(ctx, "server").Result() // also works while the server loads its data
	run := infoFields(info)["run_id"]
	switch {
	case isDown(err):
		err = r.noteEnd()
		r.observedUntil = r.server.Clock.Now()
		return false, err
	case err != nil:
		return false, nil //nolint:nilerr // the server may be down, starting or unreachable: poll again
	case run == r.before.run:
		r.observedUntil = r.server.Clock.Now()
		return false, r.checkStopDeadline(ctx, client)
	}
	if err := cmp.Or(r.noteEnd(), r.checkFirstProcess(run)); err != nil {
		return false, err
	}
	now, err := client.Time(ctx).Result()
	if err != nil {
		return false, nil //nolint:nilerr // the server is still loading its data, or is down again: poll again
	}
	if err := r.checkClock(time.Duration(now.UnixNano()), infoFields(info)["uptime_in_seconds"]); err != nil {
		return false, err
	}
	return r.accept(ctx, client)
}

// checkStopDeadline is called while the old process is still running. Once endBy has passed, it removes the stored random
// number from the server and returns an error.
func (r *Restart) checkStopDeadline(ctx context.Context, client *redis.Client) error {
	if r.server.Clock.Now().Before(r.endBy) {
		return nil // the process still has time to stop
	}
	_, _ = r.step(ctx, client, "drop", r.number) // best effort: a leftover number is never accepted
	return errors.New("the server was not stopped in time, and still grants locks")
}

// noteEnd records that the old process has exited. It returns an error if that is first noticed after endBy, because the
// process may then have written more data after the random number that seal stored.
func (r *Restart) noteEnd() error {
	if !r.ended && !r.server.Clock.Now().Before(r.endBy) {
		return fmt.Errorf("%w: it was not stopped in time", ErrMayHaveForgotten)
	}
	r.ended = true
	return nil
}

// checkFirstProcess returns an error unless the process with this run_id can be trusted to be the first one since the
// server stopped.
func (r *Restart) checkFirstProcess(run string) error {
	if r.run != "" && r.run != run {
		return fmt.Errorf("%w: it was started twice", ErrMayHaveForgotten)
	}
	if unseen := r.server.Clock.Now().Sub(r.observedUntil); r.run == "" && unseen >= r.before.maxTTL {
		return fmt.Errorf("%w: it was unreachable for %v, and may have granted locks to other clients in that time",
			ErrMayHaveForgotten, unseen.Round(time.Second))
	}
	r.run = run
	return nil
}

// accept opens the server for votes if the server still has the random number that seal stored. It reports whether the
// server votes.
func (r *Restart) accept(ctx context.Context, client *redis.Client) (votes bool, err error) {
	number := r.number
	r.number = "" // the number is used only once, even if the reply is lost
	after, err := r.step(ctx, client, "accept", number, r.run, r.before.line)
	switch {
	case err != nil && r.server.Code(err) == "LOADING":
		r.number = number
		return false, nil
	case err != nil:
		return false, fmt.Errorf("%w: %w", ErrMayHaveForgotten, err)
	case !after.open:
		return false, fmt.Errorf("%w: its data after the restart differs from its data before", ErrMayHaveForgotten)
	}
	return true, nil
}

// checkClock returns an error if the server's clock may have been ahead when the server loaded its data, because locks may
// then have expired too early.
func (r *Restart) checkClock(now time.Duration, uptime string) error {
	passed := r.server.Clock.Now().Sub(r.sampledAt)
	if ahead := now - r.before.time - r.drift.Quarantine(passed); ahead > 0 {
		return fmt.Errorf("%w: its clock has stepped forward by %v", ErrMayHaveForgotten, ahead.Round(time.Millisecond))
	}
	// A negative uptime means that the clock was set back. Tolerate -1, which a server can report just after it starts.
	if up, err := strconv.Atoi(uptime); err != nil || up < -1 {
		return fmt.Errorf("%w: its clock was set back after it started", ErrMayHaveForgotten)
	}
	return nil
}

// isDown reports whether err proves that no process listens at the server's address.
func isDown(err error) bool {
	dns, unknown := errors.AsType[*net.DNSError](err)
	return errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, fs.ErrNotExist) || unknown && dns.IsNotFound
}

// A processState is the reply of restart.lua, which describes the server's process.
type processState struct {
	run, line string // the process's run_id and master_replid
	open      bool   // the server votes
	maxTTL    time.Duration
	time      time.Duration // the server's clock, since 1970
}

// step runs restart.lua.
func (r *Restart) step(ctx context.Context, client *redis.Client, step string, args ...any) (processState, error) {
	reply, err := client.Eval(ctx, restartSource, []string{r.server.MetaKey}, append([]any{step}, args...)...).Slice()
	if err != nil {
		return processState{}, err
	}
	var s processState
	var numbers [4]int64
	if len(reply) != 2+len(numbers) {
		return s, malformed("not the state of a process")
	}
	s.run, _ = reply[0].(string)
	s.line, _ = reply[1].(string)
	for i := range numbers {
		numbers[i], _ = reply[2+i].(int64)
	}
	s.open, s.maxTTL = numbers[0] != 0, duration(numbers[1])
	s.time = time.Duration(numbers[2])*time.Second + time.Duration(numbers[3])*time.Microsecond
	return s, nil
}

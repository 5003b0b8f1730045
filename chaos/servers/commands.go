package servers

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/internal/wait"
)

// A commandFault keeps a server from working by means of a command, until the last fault that uses it has ended.
type commandFault struct {
	users  int
	end    func(context.Context) error
	forget func() // releases the resources of end after the server has died
}

// injectByCommand starts a fault that uses Redis commands. The caller holds mu, also for startCommandFault.
func (n *processNode) injectByCommand(ctx context.Context, f experiment.Fault) (mend func() error, err error) {
	if n.dead > 0 || n.paused > 0 {
		return nil, errors.New("the server does not hear commands now: it is down or stands still")
	}
	switch f.Kind {
	case experiment.FlushScripts:
		return noop, n.ask(ctx, flushScripts)
	case experiment.KillConnections:
		return noop, n.ask(ctx, func(ctx context.Context, c *redis.Client) error {
			return wait.Until(ctx, answerLimit, killConnections(c))
		})
	case experiment.Sleep:
		return n.reportCommands(f.Kind, n.debugSleep(ctx, f.For)), nil
	}
	if err := n.startCommandFault(ctx, f); err != nil {
		return nil, err
	}
	return n.reportCommands(f.Kind, func() error { return n.endCommandFault(ctx, f.Kind) }), nil
}

// reportCommands returns a function that calls end, and records whether clients sent commands meanwhile.
func (n *processNode) reportCommands(kind experiment.FaultKind, end func() error) (mend func() error) {
	record := n.watch(kind, func(l *processLink) int { return l.commands() + l.refused() })
	return func() error {
		defer record()
		return end()
	}
}

// startCommandFault starts the fault, unless it is already active.
func (n *processNode) startCommandFault(ctx context.Context, f experiment.Fault) error {
	if o := n.commandFaults[f.Kind]; o != nil {
		o.users++
		return nil
	}
	give := map[experiment.FaultKind]func(context.Context) (*commandFault, error){
		experiment.RefuseWrites: n.refuseWrites, experiment.MaxClients: n.refuseClients, experiment.SlowCommand: n.runEndlessScript,
	}[f.Kind]
	o, err := give(ctx)
	if err != nil {
		return err
	}
	if n.commandFaults == nil {
		n.commandFaults = make(map[experiment.FaultKind]*commandFault)
	}
	o.users = 1
	n.commandFaults[f.Kind] = o
	return nil
}

// endCommandFault ends the fault if no other uses it. After a restart of the server there is nothing to end.
func (n *processNode) endCommandFault(ctx context.Context, kind experiment.FaultKind) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	o := n.commandFaults[kind]
	if o == nil {
		return nil
	}
	if o.users--; o.users > 0 {
		return nil
	}
	delete(n.commandFaults, kind)
	return o.end(ctx)
}

// forgetCommandFaults removes all commandFaults, because the server has died.
func (n *processNode) forgetCommandFaults() {
	for _, o := range n.commandFaults {
		o.forget()
	}
	n.commandFaults = nil
}

// flushScripts deletes the server's cached scripts. It verifies that in the same transaction, before clients can load
// them again.
func flushScripts(ctx context.Context, c *redis.Client) error {
	var memory *redis.StringCmd
	_, err := c.TxPipelined(ctx, func(pipe redis.Pipeliner) error {
		pipe.ScriptFlush(ctx)
		memory = pipe.Info(ctx, "memory")
		return nil
	})
	if err == nil && !strings.Contains(memory.Val(), "number_of_cached_scripts:0\r\n") {
		err = errors.New("the server was told to forget its scripts and has some")
	}
	return err
}

// killConnections returns a function that closes all other connections on the server. It returns an error if there
// was none.
func killConnections(c *redis.Client) func(context.Context) error {
	return func(ctx context.Context) error {
		killed, err := c.Do(ctx, "CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes").Int()
		if err == nil && killed == 0 {
			err = errors.New("no connection was there to be killed")
		}
		return err
	}
}

// refuseWrites sets the server's memory limit to 1 byte, so that it answers writes with OOM.
func (n *processNode) refuseWrites(ctx context.Context) (*commandFault, error) {
	limit := func(bytes string) func(context.Context, *redis.Client) error {
		return func(ctx context.Context, c *redis.Client) error { return c.ConfigSet(ctx, "maxmemory", bytes).Err() }
	}
	err := n.ask(ctx, func(ctx context.Context, c *redis.Client) error {
		if err := limit("1")(ctx, c); err != nil {
			return err
		}
		if err := c.Set(ctx, recordPrefix+"chaos", "", time.Millisecond).Err(); err == nil || !strings.HasPrefix(err.Error(), "OOM") {
			return fmt.Errorf("a server without memory answered a write with %w, want OOM", orOK(err))
		}
		return nil
	})
	end := func(ctx context.Context) error { return n.ask(ctx, limit("0")) }
	if err != nil {
		return nil, errors.Join(err, end(ctx))
	}
	return &commandFault{end: end, forget: func() {}}, nil
}

// orOK returns err, or an error with the text OK if err is nil.
func orOK(err error) error {
	if err == nil {
		return errors.New("OK")
	}
	return err
}

// refuseClients makes the server close all connections and refuse new ones. It keeps one connection to end the fault.
func (n *processNode) refuseClients(ctx context.Context) (*commandFault, error) {
	c := redis.NewClient(directOptions(n.server))
	keeper := c.Conn()
	drop := func() {
		_ = keeper.Close() // its result is known
		_ = c.Close()
	}
	end := func(ctx context.Context) error {
		defer drop()
		return keeper.ConfigSet(ctx, "maxclients", defaultMaxClients).Err()
	}
	err := keeper.ConfigSet(ctx, "maxclients", "1").Err()
	for _, kind := range []string{"normal", "pubsub"} {
		if err == nil {
			err = keeper.Do(ctx, "CLIENT", "KILL", "TYPE", kind, "SKIPME", "yes").Err()
		}
	}
	if err == nil {
		err = refused(ctx, n.server.Addr())
	}
	if err != nil {
		return nil, errors.Join(err, end(ctx))
	}
	return &commandFault{end: end, forget: drop}, nil
}

// refused returns an error unless the server refuses a new connection.
func refused(ctx context.Context, addr string) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // nothing was written
	_ = conn.SetReadDeadline(time.Now().Add(answerLimit))
	said, err := bufio.NewReader(conn).ReadString('\n')
	if !strings.Contains(said, tooManyClients) {
		return fmt.Errorf("a server of one client said %q to a second one (%w), want %q", said, orOK(err), tooManyClients)
	}
	return nil
}

// tooManyClients is part of the server's error for a refused connection.
const tooManyClients = "max number of clients"

// defaultMaxClients is Redis's default for maxclients.
const defaultMaxClients = "10000"

// debugSleep makes the server sleep for d, and returns a function that waits until it is awake.
func (n *processNode) debugSleep(ctx context.Context, d time.Duration) (awake func() error) {
	woken := make(chan error, 1)
	go func() {
		start := time.Now()
		err := n.ask(ctx, func(ctx context.Context, c *redis.Client) error {
			seconds := strconv.FormatFloat(d.Seconds(), 'f', -1, 64)
			return c.Do(ctx, "DEBUG", "SLEEP", seconds).Err()
		})
		if slept := time.Since(start); err == nil && slept < d {
			err = fmt.Errorf("the server was to sleep for %v, and slept for %v", d, slept)
		}
		woken <- err
	}()
	return func() error { return <-woken }
}

// busyAfter is how many milliseconds a script may run before the server answers other commands with BUSY.
const busyAfter = "20"

// runEndlessScript keeps the server busy with an endless script, and returns once the server answers BUSY.
func (n *processNode) runEndlessScript(ctx context.Context) (*commandFault, error) {
	computed := make(chan error, 1)
	end := func(ctx context.Context) error {
		return errors.Join(n.ask(ctx, func(ctx context.Context, c *redis.Client) error {
			return wait.Until(ctx, answerLimit, func(context.Context) error { return c.ScriptKill(ctx).Err() })
		}), <-computed)
	}
	if err := n.ask(ctx, func(ctx context.Context, c *redis.Client) error {
		return c.ConfigSet(ctx, "busy-reply-threshold", busyAfter).Err()
	}); err != nil {
		return nil, err
	}
	go func() {
		err := n.ask(ctx, func(ctx context.Context, c *redis.Client) error {
			return c.Eval(ctx, "while true do end", nil).Err()
		})
		if err != nil && strings.Contains(err.Error(), "killed") {
			err = nil // expected
		}
		computed <- err
	}()
	err := n.ask(ctx, func(ctx context.Context, c *redis.Client) error {
		return wait.Until(ctx, answerLimit, func(context.Context) error {
			if err := c.Ping(ctx).Err(); err == nil || !strings.HasPrefix(err.Error(), "BUSY") {
				return fmt.Errorf("a busy server answered %w, want BUSY", orOK(err))
			}
			return nil
		})
	})
	if err != nil {
		return nil, errors.Join(err, end(ctx))
	}
	return &commandFault{end: end, forget: func() {}}, nil
}

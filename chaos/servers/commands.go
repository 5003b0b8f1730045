package servers

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// injectByCommand starts a fault that uses Redis commands. The caller holds mu, also for the function that ends it.
func (n *processNode) injectByCommand(ctx context.Context, f experiment.Fault) (endFault func() error, err error) {
	if !n.isResponsive() {
		return nil, errors.New("the server does not hear commands now: it is down or stands still")
	}
	var end func() error
	switch f.Kind {
	case experiment.FlushScripts:
		return noop, askServer(ctx, n.server, flushScripts)
	case experiment.KillConnections:
		return noop, askServerUntil(ctx, n.server, killConnections)
	case experiment.Sleep:
		end = n.debugSleep(ctx, f.For)
	default:
		end, err = n.lastingFault(ctx, f.Kind)
	}
	record := n.watch(f.Kind, func(l *processLink) int { return l.commands() + l.refused() })
	return func() error {
		defer record()
		return end()
	}, err
}

// lastingFault keeps the server from working until the last fault of the kind has ended. If the fault fails to start, its
// partial effect is undone.
func (n *processNode) lastingFault(ctx context.Context, kind experiment.FaultKind) (endFault func() error, err error) {
	begin := map[experiment.FaultKind]func(context.Context) (end func() error, err error){
		experiment.RefuseWrites: n.refuseWrites, experiment.MaxClients: n.refuseClients, experiment.SlowCommand: n.runEndlessScript,
	}[kind]
	n.commandFaults[kind] = cmp.Or(n.commandFaults[kind], new(overlap))
	return n.commandFaults[kind].add(func() (func() error, error) {
		end, err := begin(ctx)
		if err != nil {
			return nil, errors.Join(err, end())
		}
		return end, nil
	})
}

// forgetCommandFaults is called when the server has died. After a restart there is nothing to end.
func (n *processNode) forgetCommandFaults() {
	for _, o := range n.commandFaults {
		o.end = noop
	}
	clear(n.commandFaults)
	n.dropKeeper()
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

// killConnections closes all other connections on the server. It returns an error if there was none.
func killConnections(ctx context.Context, c *redis.Client) error {
	killed, err := c.Do(ctx, "CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes").Int()
	if err == nil && killed == 0 {
		err = errors.New("no connection was there to be killed")
	}
	return err
}

// refuseWrites sets the server's memory limit to 1 byte, so that it answers writes with OOM.
func (n *processNode) refuseWrites(ctx context.Context) (end func() error, err error) {
	end = func() error { return tellServer(ctx, n.server, "CONFIG", "SET", "maxmemory", "0") }
	if err := tellServer(ctx, n.server, "CONFIG", "SET", "maxmemory", "1"); err != nil {
		return end, err
	}
	if err := tellServer(ctx, n.server, "SET", recordPrefix+"chaos", "", "PX", 1); !redis.HasErrorPrefix(err, "OOM") {
		return end, fmt.Errorf("a server without memory answered a write with %w, want OOM", cmp.Or(err, errNone))
	}
	return end, nil
}

// errNone stands for a successful reply in messages that expected an error.
var errNone = errors.New("OK")

// refuseClients makes the server close all connections and refuse new ones. It keeps one connection to end the fault.
func (n *processNode) refuseClients(ctx context.Context) (end func() error, err error) {
	c := redis.NewClient(directOptions(n.server))
	keeper := c.Conn()
	n.dropKeeper = sync.OnceFunc(func() {
		_ = keeper.Close() // its result is known
		_ = c.Close()
	})
	end = func() error {
		defer n.dropKeeper()
		return keeper.ConfigSet(ctx, "maxclients", defaultMaxClients).Err()
	}
	for _, command := range [][]any{
		{"CONFIG", "SET", "maxclients", "1"},
		{"CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes"},
		{"CLIENT", "KILL", "TYPE", "pubsub", "SKIPME", "yes"},
	} {
		if err := keeper.Do(ctx, command...).Err(); err != nil {
			return end, err
		}
	}
	return end, refused(ctx, n.server.Addr())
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
		return fmt.Errorf("a server of one client said %q to a second one (%w), want %q", said, cmp.Or(err, errNone), tooManyClients)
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
		err := tellServer(ctx, n.server, "DEBUG", "SLEEP", d.Seconds())
		if slept := time.Since(start); err == nil && slept < d {
			err = fmt.Errorf("the server was to sleep for %v, and slept for %v", d, slept)
		}
		woken <- err
	}()
	return func() error {
		n.mu.Unlock() // a server that was paused meanwhile wakes only after that fault has ended
		defer n.mu.Lock()
		return <-woken
	}
}

// busyAfter is how many milliseconds a script may run before the server answers other commands with BUSY.
const busyAfter = "20"

// runEndlessScript keeps the server busy with an endless script, and returns once the server answers BUSY.
func (n *processNode) runEndlessScript(ctx context.Context) (end func() error, err error) {
	if err := tellServer(ctx, n.server, "CONFIG", "SET", "busy-reply-threshold", busyAfter); err != nil {
		return noop, err
	}
	computed := make(chan error, 1)
	go func() {
		err := tellServer(ctx, n.server, "EVAL", "while true do end", 0)
		if err != nil && strings.Contains(err.Error(), "killed") {
			err = nil // expected
		}
		computed <- err
	}()
	kill := func(ctx context.Context, c *redis.Client) error { return c.ScriptKill(ctx).Err() }
	end = func() error { return errors.Join(askServerUntil(ctx, n.server, kill), <-computed) }
	return end, askServerUntil(ctx, n.server, func(ctx context.Context, c *redis.Client) error {
		if err := c.Ping(ctx).Err(); !redis.HasErrorPrefix(err, "BUSY") {
			return fmt.Errorf("a busy server answered %w, want BUSY", cmp.Or(err, errNone))
		}
		return nil
	})
}

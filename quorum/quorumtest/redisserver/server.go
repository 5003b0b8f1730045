// Package redisserver runs real redis-server processes on the loopback interface, for tests and demonstrations.
//
// # Guarantee
//
// When [Start] returns, the server has logged that it is ready and has answered a PING. Its address stays the same across
// [Server.Kill] and [Server.Restart]. [Server.Close] removes both the process and its directory. Each server has its own
// process group, so the terminal's interrupt does not reach it. On Linux a server dies with its parent process, even if the
// parent is killed.
//
// # Assumptions
//
// redis-server is on the PATH; otherwise every start fails with [ErrNoBinary]. No other program takes a killed server's
// port before the restart, which is likely because the ports are below the ephemeral range. This package never does, not even
// in another process.
//
// # Limits
//
// Servers listen on 127.0.0.1 without TLS. Only on Linux does Pause wait until the server has actually stopped. On other
// systems, servers keep running if their parent process is killed.
package redisserver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"sync"
)

// ErrNoBinary means that there is no redis-server on the PATH.
var ErrNoBinary = errors.New("redisserver: no redis-server on the PATH")

// A Server manages one redis-server process, and keeps its address and directory across restarts.
//
// Create a Server with [Start], and call Close when done; the zero value is not usable. It is safe for concurrent use.
type Server struct {
	binary, dir, addr string
	args              []string
	wanted            settings
	reservation       io.Closer // keeps other servers off the port

	mu     sync.Mutex
	proc   *launched // the latest process; exited ones stay until a restart
	closed bool
}

// Start runs a server on a free port of 127.0.0.1 in a fresh folder and returns once it answers.
// ctx bounds the start alone, not the server's life.
func Start(ctx context.Context, opts ...Option) (*Server, error) {
	binary, err := exec.LookPath("redis-server")
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNoBinary, err)
	}
	dir, err := os.MkdirTemp("", "redisserver-")
	if err != nil {
		return nil, fmt.Errorf("redisserver: %w", err)
	}
	s := &Server{binary: binary, dir: dir}
	for _, o := range opts {
		o.apply(&s.wanted)
	}
	if err := s.wanted.writeFiles(dir); err != nil {
		return nil, errors.Join(fmt.Errorf("redisserver: %w", err), os.RemoveAll(dir))
	}
	if err := s.startAnywhere(ctx); err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	return s, nil
}

// portTries is how many ports a start loses to others before it gives up.
const portTries = 8

// startAnywhere starts on the first port that nobody takes between the look at it and the bind.
func (s *Server) startAnywhere(ctx context.Context) error {
	var err error
	for range portTries {
		var port int
		if port, s.reservation, err = reservePort(); err != nil {
			return err
		}
		s.addr = net.JoinHostPort(host, strconv.Itoa(port))
		s.args = s.wanted.arguments(port, s.dir)
		if err = s.run(ctx); err == nil {
			return nil
		}
		if err = errors.Join(err, s.reservation.Close()); !errors.Is(err, errPortTaken) {
			return err
		}
	}
	return err
}

// run starts the process and waits until it answers. The caller holds mu, or is the only one to know
// the server.
func (s *Server) run(ctx context.Context, extra ...string) error {
	proc, err := launch(s.binary, slices.Concat(s.args, extra), s.wanted.env)
	if err != nil {
		return fmt.Errorf("redisserver: %w", err)
	}
	if err = proc.awaitReady(ctx, s.addr); err == nil && s.wanted.opened {
		err = proc.failed("open", open(ctx, s.addr, s.args))
	}
	if err != nil {
		return errors.Join(err, proc.failed("kill", proc.Kill()))
	}
	s.proc = proc
	return nil
}

// Addr returns the server's address, "127.0.0.1:port".
func (s *Server) Addr() string { return s.addr }

// PID returns the ID of the server's most recent process, even if that process has exited.
func (s *Server) PID() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.proc.PID()
}

// Alive reports whether the server's process has not exited. A paused server is alive.
func (s *Server) Alive() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.proc.Alive()
}

// Pause stops the process with SIGSTOP. The kernel keeps accepting connections and data, which the server handles after
// Resume.
func (s *Server) Pause() error { return s.signal("pause", (*launched).Suspend) }

// Resume continues a paused server. It has no effect on a running server.
func (s *Server) Resume() error { return s.signal("resume", (*launched).Resume) }

// Kill ends the process at once, with SIGKILL, and waits until it is gone: a crash, not a shutdown.
// Killing a server that has exited does nothing.
func (s *Server) Kill() error { return s.signal("kill", (*launched).Kill) }

// signal does something to the latest process.
func (s *Server) signal(what string, send func(*launched) error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.proc.failed(what, send(s.proc))
}

// Restart runs an exited server again, at the same address and in the same folder, and returns once
// it answers. What it remembers depends on [WithPersistence].
func (s *Server) Restart(ctx context.Context) error { return s.RestartWith(ctx) }

// RestartWith is like [Server.Restart], and adds directives such as "--replicaof", host, port to the command line
// of this run only.
func (s *Server) RestartWith(ctx context.Context, directives ...string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return errors.New("redisserver: restart of a closed server")
	}
	if s.proc.Alive() {
		return errors.New("redisserver: restart of a server that still runs")
	}
	return s.run(ctx, directives...)
}

// Close kills the process, waits until it is gone and removes its folder. Calls after the first do
// nothing.
func (s *Server) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil
	}
	s.closed = true
	return errors.Join(s.proc.failed("kill", s.proc.Kill()), s.reservation.Close(), os.RemoveAll(s.dir))
}

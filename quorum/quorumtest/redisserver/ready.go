package redisserver

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"
)

// errPortTaken means that somebody took the port before the server could.
var errPortTaken = errors.New("the port was taken")

const (
	// startLimit bounds a start if ctx does not: no healthy server needs so long, even on a busy machine.
	startLimit = 30 * time.Second
	// pingTimeout bounds one PING to a starting server.
	pingTimeout = time.Second
)

// readyMark is what Redis and Valkey of all versions print once they have bound their port and
// loaded their memory.
const readyMark = "Ready to accept connections"

// sentinelReadyMark is what a Sentinel prints instead of readyMark.
const sentinelReadyMark = "Sentinel ID is"

// awaitReady returns once the process has said that it is ready and answers. Its own word comes
// first, since a server of somebody else might answer at an address that this one failed to bind.
//
// No single check counts for more than pingTimeout against startLimit. A check takes longer only if this process or the
// whole machine is stalled, which says nothing about the server.
func (p *launched) awaitReady(ctx context.Context, addr string) error {
	step := "start"
	for waited := time.Duration(0); waited < startLimit; {
		began := time.Now()
		if out := p.out.String(); strings.Contains(out, readyMark) || strings.Contains(out, sentinelReadyMark) {
			step = "ping"
		}
		if step == "ping" && answers(ctx, addr) {
			return nil
		}
		select {
		case <-time.After(2 * time.Millisecond):
		case <-p.Ended():
			return p.failed(step, p.exitReason())
		case <-ctx.Done():
			return p.failed(step, ctx.Err())
		}
		waited += min(time.Since(began), pingTimeout)
	}
	return p.failed(step, context.DeadlineExceeded)
}

func (p *launched) exitReason() error {
	if strings.Contains(p.out.String(), "Address already in use") {
		return errPortTaken
	}
	return errors.New("the server exited")
}

// answers reports whether the server answers a PING with anything but that it is still loading: one
// that wants a password answers with an error.
func answers(ctx context.Context, addr string) bool {
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	said, err := say(ctx, addr, []string{"PING"})
	return err == nil && !strings.HasPrefix(said[0], "-LOADING")
}

// say sends commands to the server and returns the first line of each reply. ctx has a deadline.
func say(ctx context.Context, addr string, commands ...[]string) (said []string, err error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }() // it was read from: nothing is lost
	deadline, _ := ctx.Deadline()
	if err := conn.SetDeadline(deadline); err != nil {
		return nil, err
	}
	in := bufio.NewReader(conn)
	for _, words := range commands {
		out := fmt.Appendf(nil, "*%d\r\n", len(words))
		for _, word := range words {
			out = fmt.Appendf(out, "$%d\r\n%s\r\n", len(word), word)
		}
		if _, err := conn.Write(out); err != nil {
			return nil, err
		}
		line, err := in.ReadString('\n')
		if err != nil {
			return nil, err
		}
		said = append(said, line)
	}
	return said, nil
}

package measure

import (
	"bytes"
	"encoding/json"
	"io"
	"net"
	"os"
	"runtime"
	"time"
)

// A delayProxy is the process behind a [Delay]. It forwards requests immediately and delays replies by the whole distance,
// which needs half as many timer events as a delay in each direction. Its goroutines and sockets last until the process exits.
type delayProxy struct {
	distance time.Duration
	// replies holds the replies of all connections. They have the same delay, so they are in the order of their due times, and
	// one timer suffices. A client that stops reading eventually blocks the others.
	replies chan delayedReply
	// exit receives the reason for which the process exits: an error, or nil if its input was closed.
	exit chan error
}

// A delayedReply is the result of one read from a server. It has no data if the server has closed the connection.
type delayedReply struct {
	client net.Conn
	data   []byte
	due    time.Time
}

const (
	queuedReplies = 4096 // far more than all connections together receive within one distance
	readSize      = 32 << 10
)

// run reports the proxy's addresses on the standard output, and forwards connections until the standard input is closed.
func (j delayJob) run() error {
	runtime.GOMAXPROCS(1) // further threads would spin on the cores that the client and the servers need
	p := &delayProxy{distance: j.Distance, replies: make(chan delayedReply, queuedReplies), exit: make(chan error)}
	var addrs []string
	for _, server := range j.Servers {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return err
		}
		addrs = append(addrs, listener.Addr().String())
		go func() { p.exit <- p.accept(listener, server) }()
	}
	if err := json.NewEncoder(os.Stdout).Encode(addrs); err != nil {
		return err
	}
	go func() { p.exit <- p.deliver() }()
	go func() {
		_, err := io.Copy(io.Discard, os.Stdin)
		p.exit <- err
	}()
	return <-p.exit
}

func (p *delayProxy) accept(listener net.Listener, server string) error {
	for {
		client, err := listener.Accept()
		if err != nil {
			return err
		}
		go p.forward(client, server)
	}
}

// forward connects a client to the server. When either of them closes its connection, it closes the other one.
func (p *delayProxy) forward(client net.Conn, addr string) {
	defer func() { p.replies <- delayedReply{client: client} }()
	server, err := net.Dial("tcp", addr)
	if err != nil {
		return
	}
	go func() {
		readAll(client, func(data []byte) { _, _ = server.Write(data) }) // the server's reader also sees a broken connection
		_ = server.Close()
	}()
	readAll(server, func(data []byte) { p.replies <- delayedReply{client, bytes.Clone(data), time.Now().Add(p.distance)} })
}

// readAll passes the result of each read to use, until conn is closed or breaks.
func readAll(conn net.Conn, use func(data []byte)) {
	buffer := make([]byte, readSize)
	for {
		n, err := conn.Read(buffer)
		if n > 0 {
			use(buffer[:n])
		}
		if err != nil {
			return
		}
	}
}

// deliver writes each reply to its client when it is due.
func (p *delayProxy) deliver() error {
	timer, err := newPreciseTimer()
	if err != nil {
		return err
	}
	for {
		reply := <-p.replies
		if reply.data == nil {
			_ = reply.client.Close()
			continue
		}
		if err := timer.sleepUntil(reply.due); err != nil {
			return err
		}
		_, _ = reply.client.Write(reply.data) // the client's reader also sees a broken connection
	}
}

//go:build unix

package redisnode_test

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

// A pausedReader is a connection whose replies stay unread while it is paused, as if the process had no CPU time.
type pausedReader struct {
	*net.TCPConn
	paused atomic.Bool
	resume chan struct{}
}

func (r *pausedReader) Read(b []byte) (int, error) {
	raw, err := r.SyscallConn()
	if err != nil {
		return 0, err
	}
	err = raw.Read(func(fd uintptr) (ready bool) {
		_, _, err := syscall.Recvfrom(int(fd), make([]byte, 1), syscall.MSG_PEEK)
		return err != syscall.EAGAIN
	})
	if err != nil {
		return 0, err
	}
	if r.paused.Load() {
		<-r.resume
	}
	return r.TCPConn.Read(b)
}

// A client process that gets no CPU time for a while reads its replies late. It must not conclude that the server is
// unresponsive, because closing the connection would lose those replies.
func TestConnection_SurvivesPauseOfClientProcess(t *testing.T) {
	t.Parallel()
	node, first := openPausable(t, quorumtest.RedisServer(t).Addr())
	first.paused.Store(true)
	// one second is longer than the node normally waits before it closes an unresponsive connection
	time.AfterFunc(time.Second, func() { close(first.resume) })
	wantVerdict(t, ask(t, node, patience, acquire("meanwhile")), quorum.Mine)
}

// The client process is frozen while a reply is in flight, and meanwhile the server closes the connection. The next request
// must use a new connection. The test blocks the reader in a Receiver, because only on a socket of the kernel, not on a
// pausedReader, does the reader send that request before it reads the end of the connection.
func TestConnection_ClosedBehindUnreadReplyIsNotReused(t *testing.T) {
	t.Parallel()
	server := quorumtest.RedisServer(t)
	plain := plainClient(t, &redis.Options{Addr: server.Addr()})
	node := open(t, &redis.Options{Addr: server.Addr()})
	wantVerdict(t, ask(t, node, patience, acquire("connects")), quorum.Mine)
	reader := blockingReceiver{blocked: make(chan struct{}), resume: make(chan struct{})}
	resume := sync.OnceFunc(func() { close(reader.resume) })
	defer resume()
	node.Send(acquire("before"), time.Now().Add(patience), reader)
	<-reader.blocked
	b := newBurst(node, 2)
	b.send(0, patience, acquire("on its way"))
	testkit.Eventually(t, "the server has executed the request", func() bool { return plain.Exists(t.Context(), "on its way").Val() == 1 })
	testkit.Must(t, plain.Do(t.Context(), "CLIENT", "KILL", "TYPE", "normal").Err())
	// The server's EOF is now queued behind the unread reply, so peeking at the socket does not reveal it. The sleep exceeds
	// quietBeforeCheck, the time without a reply after which the node checks whether the connection is closed.
	time.Sleep(20 * time.Millisecond)
	b.send(1, patience, acquire("after that"))
	resume()
	b.wait(t)
	wantVerdict(t, b.answers[0], quorum.Mine)
	wantVerdict(t, b.answers[1], quorum.Mine)
}

// A blockingReceiver blocks the goroutine that delivers its answer until resume is closed.
type blockingReceiver struct{ blocked, resume chan struct{} }

// Receive closes blocked, and waits.
func (r blockingReceiver) Receive(quorum.Answer) {
	close(r.blocked)
	<-r.resume
}

// openPausable returns a node that has completed one request, and its first connection.
func openPausable(t *testing.T, addr string) (*redisnode.Node, *pausedReader) {
	t.Helper()
	first := &pausedReader{resume: make(chan struct{})}
	var dials atomic.Int32
	node := open(t, &redis.Options{Addr: addr, Dialer: func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err != nil || dials.Add(1) > 1 {
			return c, err
		}
		first.TCPConn = c.(*net.TCPConn)
		return first, nil
	}})
	wantVerdict(t, ask(t, node, patience, acquire("before")), quorum.Mine)
	return node, first
}

package gateway_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/gateway"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
)

// Warnings from the cache and the task queue go to the gateway's logger, not to the process's default logger.
func TestLogger_ReceivesDataServerWarnings(t *testing.T) {
	f, everybody, own := newFleet(t), noticetest.Capture(t), new(noticetest.Log)
	testkit.Must(t, f.dataClient().ConfigSet(t.Context(), "maxmemory", "1").Err())
	c := f.gateway(gateway.WithLogger(slog.New(slog.NewJSONHandler(own, nil)))).client()
	for _, command := range []string{"CACHE.LOCK user:1 1000 0", "TASK.PUBLISH tasks hello"} {
		if reply := do(c, command); !strings.HasPrefix(reply, "UNAVAILABLE") && !strings.Contains(reply, "maxmemory") {
			t.Errorf("%s: got %q, want an error", command, reply)
		}
	}
	if text := own.String(); !strings.Contains(text, `"msg":"stampede: the cache's Redis server is unavailable`) {
		t.Errorf("the gateway's log is %q, want a warning about the data server", text)
	}
	if text := everybody.String(); text != "" {
		t.Errorf("the log of the process is %q, want nothing", text)
	}
}

// If a load balancer sends a PROXY header, its clients only see a closed connection, so the log must tell the operator why.
func TestProveLogger_ReportsPROXYHeader(t *testing.T) {
	t.Parallel()
	own := new(noticetest.Log)
	log := gateway.WithLogger(slog.New(slog.NewJSONHandler(own, nil)))
	f := newFleet(t)
	plain, secure := f.gateway(log), f.gateway(log, gateway.WithTLS(certificate(t)))
	wanted := 0
	for _, s := range []*testGateway{plain, secure} {
		for _, header := range []string{"PROXY TCP4 10.0.0.1 10.0.0.2 5000 6380\r\n", "\r\n\r\n\x00\r\nQUIT\n\x21\x11\x00\x00"} {
			s.dial().send(header)
			wanted++
			testkit.Eventually(t, "the header is logged", func() bool { return strings.Count(own.String(), "remove send-proxy") == wanted })
		}
	}
}

// A blockedWriter is a log whose reader has stopped reading.
type blockedWriter <-chan struct{}

func (unblocked blockedWriter) Write(line []byte) (int, error) {
	<-unblocked
	return len(line), nil
}

// A client that uses RENEW learns that it has lost the lock when its connection closes. A blocked logger must not delay that.
func TestRenew_BlockedLoggerDoesNotDelayDisconnect(t *testing.T) {
	t.Parallel()
	unblock := make(chan struct{})
	defer close(unblock)
	s := newFleet(t).gateway(gateway.WithLogger(slog.New(slog.NewTextHandler(blockedWriter(unblock), nil))))
	holder := s.holder("60000")
	s.dial().want("LOCK.RELEASE job one", ":1")
	if got := holder.read(); got != "closed" {
		t.Errorf("the holder reads %q, want the end of its connection", got)
	}
}

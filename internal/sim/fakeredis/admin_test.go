package fakeredis_test

import (
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/internal/sim/fakeredis"
)

func TestClientKill_ClosesOnlyOtherConnections(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *fakeredis.Server, l *fakeredis.Link) {
		operator, other := dial(t, l), dial(t, l)
		operator.want(t, ":0", "CLIENT", "KILL", "ID", "99")
		other.want(t, "+PONG", "PING")
		operator.want(t, ":1", "CLIENT", "KILL", "TYPE", "normal")
		wantReset(t, other)
		operator.want(t, "+PONG", "PING")
	})
}

func TestShutdown_KeepsDataForNextProcess(t *testing.T) {
	inBubble(t, func(t *testing.T, s *fakeredis.Server, l *fakeredis.Link) {
		c := dial(t, l)
		c.want(t, ":1", "HSET", "hash", "field", "value")
		if info := c.do(t, "INFO", "persistence").text; !strings.Contains(info, "aof_enabled:0") {
			t.Errorf("INFO persistence = %q, want no append-only file", info)
		}
		c.send(t, []string{"SHUTDOWN", "SAVE"})
		wantReset(t, c)
		before := s.Process()
		s.Restart()
		if after := s.Process(); !before.Down || after.Down || after.Run == before.Run || after.Hash("hash")["field"] != "value" {
			t.Errorf("the process was %+v, and is %+v; want a new one with the same data", before, after)
		}
	})
}

package notice_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/redlock/internal/notice"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
)

func TestWarn_LogsAtOnceAndThenOncePerMinute(t *testing.T) {
	log := noticetest.Capture(t)
	synctest.Test(t, func(*testing.T) {
		var n notice.Notice
		for range 150 {
			n.Warn("no server answers", "err", "connection refused")
			time.Sleep(time.Second)
		}
	})
	if lines := strings.Count(log.String(), `msg="no server answers" err="connection refused"`); lines != 3 {
		t.Errorf("%d lines in 150 s, want 3:\n%s", lines, log.String())
	}
}

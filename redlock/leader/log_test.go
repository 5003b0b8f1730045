package leader_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
	"github.com/quorumlock/quorumlock/redlock/internal/notice/noticetest"
	"github.com/quorumlock/quorumlock/redlock/leader"
)

func TestLog_ExplainsWhyElectorCannotCampaign(t *testing.T) {
	tests := map[string]struct {
		setUp func(*fleet)
		opts  []leader.Option
		want  string // in each line, or "" for an empty log
	}{
		"the health check fails": {
			opts: []leader.Option{leader.WithHealthCheck(func(context.Context) error { return errors.New("disk full") }, time.Second)},
			want: `err="leader: health check failed: disk full"`,
		},
		"the password is wrong": {
			setUp: func(f *fleet) {
				f.each(5, func(n *memnode.Node) {
					n.Refuse(&quorum.NodeError{Node: n.Name(), Code: "WRONGPASS", Permanent: true, Err: errors.New("WRONGPASS invalid password")})
				})
			},
			want: "WRONGPASS invalid password",
		},
		"another process leads": {setUp: func(f *fleet) { run(f.t, f.process("leader").elector(), leader.Idle) }},
		"it leads":              {},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			log := noticetest.Capture(t)
			withFleet(t, func(t *testing.T, f *fleet) {
				if tc.setUp != nil {
					tc.setUp(f)
					awaitIdle()
				}
				run(t, f.process("candidate").elector(tc.opts...), leader.Idle)
				sleep(150 * time.Second)
			})
			lines := slices.Collect(strings.Lines(log.String()))
			if said := len(lines) > 0; said != (tc.want != "") || len(lines) > 3 {
				t.Errorf("%d lines in 150 s, want at most one a minute, with %q:\n%s", len(lines), tc.want, log)
			}
			for _, line := range lines {
				if !strings.Contains(line, `cannot be elected for \"planner\"`) || !strings.Contains(line, tc.want) {
					t.Errorf("%q, want %q in it", line, tc.want)
				}
			}
		})
	}
}

// If the leader function fails, Run calls it again instead of returning the error. The error must therefore be logged, at
// most once a minute. If a WithEnded callback receives the error, nothing is logged.
func TestLog_ReportsErrorOfWorkUnlessWithEndedIsSet(t *testing.T) {
	fail := func(context.Context, leader.Term) error { return errors.New("no such table") }
	tests := map[string]struct {
		opts     []leader.Option
		work     func(context.Context, leader.Term) error
		reported bool
	}{
		"the work fails":           {work: fail, reported: true},
		"WithEnded gets the error": {work: fail, opts: []leader.Option{leader.WithEnded(func(leader.Ended) {})}},
		"the work returns nil":     {work: func(context.Context, leader.Term) error { return nil }},
		"the work ends with its context": {work: func(ctx context.Context, _ leader.Term) error {
			<-ctx.Done()
			return ctx.Err()
		}},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			log := noticetest.Capture(t)
			withFleet(t, func(t *testing.T, f *fleet) {
				run(t, f.process("a").elector(tc.opts...), tc.work)
				sleep(150 * time.Second)
			})
			lines := strings.Count(log.String(), "\n")
			reported := strings.Count(log.String(), `the leader function for \"planner\" failed`) == lines && strings.Contains(log.String(), `err="no such table"`)
			if lines > 3 || (lines > 0) != tc.reported || reported != tc.reported {
				t.Errorf("%d lines in 150 s, want one a minute if the work fails:\n%s", lines, log)
			}
		})
	}
}

func TestRequestResign_LogsWarningWhileMajorityOfNodesFails(t *testing.T) {
	log := noticetest.Capture(t)
	withFleet(t, func(t *testing.T, f *fleet) {
		if _, err := f.process("foreign").TryAcquire(t.Context(), role); err != nil { // the holder is not an Elector
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 150*time.Second)
		defer cancel()
		e := f.process("a").elector()
		time.AfterFunc(time.Second, func() {
			if log.String() != "" {
				t.Errorf("while the nodes are healthy the log is %s, want it empty", log)
			}
			f.each(3, func(n *memnode.Node) { n.Refuse(errors.New("out of order")) })
		})
		wantIs(t, "RequestResign", e.RequestResign(ctx), context.DeadlineExceeded)
	})
	if said := strings.Count(log.String(), "cannot be asked to resign"); said < 1 || said > 3 {
		t.Errorf("%d lines in 150 s, want one a minute:\n%s", said, log)
	}
}

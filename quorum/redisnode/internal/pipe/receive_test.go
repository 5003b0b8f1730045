package pipe

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/explain"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/wire"
)

// An acquire is resent because an earlier batch with its key was rejected, and is then too late. The verdict Late would tell the
// engine that there is nothing to undo.
func TestResend_LeavesLateAcquireInDoubtIfItHasRun(t *testing.T) {
	const granted, late, unknownServer = "-5", "-3", "-4"
	for name, tc := range map[string]struct {
		first string
		want  quorum.Verdict
	}{
		"it was granted":           {granted, quorum.Failed},
		"it was late":              {late, quorum.Late},
		"the server had restarted": {unknownServer, quorum.Late},
	} {
		t.Run(name, func(t *testing.T) {
			p := &Pipe{Config: Config{Clock: clock.System()}, link: new(link)}
			p.Explainer.Topology = explain.Cluster // the error must not be taken for one of a Cluster's
			r := &request{op: quorum.Op{Kind: quorum.Acquire, Key: "key", Guard: new(quorum.Guard)}}
			p.box.push(r)
			for i, result := range []string{tc.first, late} {
				p.box.take(time.Now(), 0)
				r.resend = i == 0
				d := wire.NewDecoder(strings.NewReader("*4\r\n:1\r\n:0\r\n:" + result + "\r\n$1\r\n0\r\n"))
				what, text, err := d.Begin()
				testkit.Must(t, errors.Join(err, d.Finish(what, text, p.expected(p.link))))
				p.answered(p.link, &d.Reply, nil)
			}
			if !r.settled || r.answer.Verdict != tc.want || errors.Is(r.answer.Err, quorum.ErrUnsent) {
				t.Errorf("the answer is %+v, want the verdict %v", r.answer, tc.want)
			}
			if failure, is := errors.AsType[*quorum.NodeError](r.answer.Err); is && (failure.Code == "" || failure.Advice != "") {
				t.Errorf("the error is %q, want a code and no advice", failure)
			}
		})
	}
}

package election

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/fence"
)

// Lists on the data server to which leaders append the IDs of their terms. The first one accepts every leader, and the
// second one checks tokens.
const (
	openKey   = "open"
	fencedKey = "fenced"
)

// A job tells a candidate's process what to do.
type job struct {
	Site measure.Site
	Data string // address of the server on which leaders act
}

// A termReport is what a candidate reports at the start and at the end of a term.
type termReport struct {
	ID       string
	Token    uint64        // 0 if the election has no tokens
	From, To clock.Instant // To is after the last action, and 0 until the term ends
	Refused  int           // number of actions that were rejected because of the token
}

func (r termReport) leads() bool { return r.To == 0 }

// Work runs this process as a worker if a suite started it, and reports whether that was the case.
func Work(subjects []Subject) (worked bool, err error) {
	return measure.Work[job](subjects)
}

// Run connects, reports that it is ready, and campaigns until its input is closed. Each command on the input makes it resign.
func (j job) Run(ctx context.Context, subject Subject, in *json.Decoder, out *json.Encoder, ready func() error) error {
	candidate, err := subject.OpenCandidate(ctx, j.Site)
	if err != nil {
		return err
	}
	defer candidate.Close() //nolint:errcheck // the process ends
	a := &actor{data: redis.NewClient(&redis.Options{Addr: j.Data}), reports: out, clock: clock.System()}
	defer a.data.Close() //nolint:errcheck // the process ends
	var err1, err2 error
	a.guard, err1 = fence.NewRedis(a.data)
	a.add, err2 = fence.NewScript("return redis.call('RPUSH', KEYS[1], ARGV[1])")
	if err := errors.Join(err1, err2, ready()); err != nil {
		return err
	}
	return measure.Meanwhile(ctx, in, candidate.Resign, func(ctx context.Context) error { return candidate.Run(ctx, a.lead) })
}

// An actor performs the actions of a leader, and reports its terms.
type actor struct {
	data    *redis.Client
	guard   *fence.Redis
	add     *fence.Script
	reports *json.Encoder
	clock   clock.Clock
	terms   int
}

// thinkTime is the time between checking whether it leads and the action. When a leader is stopped, it is most often at
// this point.
const thinkTime = 2 * time.Millisecond

// lead performs actions until the term ends.
func (a *actor) lead(ctx context.Context, token uint64) {
	a.terms++
	r := termReport{ID: fmt.Sprintf("%d-%d", os.Getpid(), a.terms), Token: token, From: a.clock.Now()}
	_ = a.reports.Encode(r) // if the output is closed, the process ends anyway
	for ctx.Err() == nil {
		time.Sleep(thinkTime)
		if errors.Is(a.act(r), fence.ErrStale) {
			r.Refused++
		}
	}
	r.To = a.clock.Now()
	_ = a.reports.Encode(r)
}

// act performs one action on each resource. It does not use the context of the term, because a request that was sent
// cannot be taken back.
func (a *actor) act(r termReport) error {
	ctx := context.Background()
	err := a.data.RPush(ctx, openKey, r.ID).Err()
	if r.Token == 0 {
		return err
	}
	return errors.Join(err, a.guard.Run(ctx, a.add, fencedKey, r.Token, []string{fencedKey}, r.ID).Err())
}

package taskqueue

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/redlock/taskqueue/internal/script"
)

// promoteBatch is how many delayed tasks one script call moves.
const promoteBatch = 200

// A promoter moves delayed tasks to the stream when they are due. Several promoters may run at the same time, on any
// machine, because each task is moved atomically.
type promoter struct {
	fencedClient
	// first is the head of the sorted set of delayed tasks at the last poll, or "" if the next poll must run promote.lua.
	first string
	// firstDue is when the next delayed task is due, or zero if there is none.
	firstDue time.Time

	repairer repairer
	// progress, if not nil, is called after each batch of moved tasks that is not the last.
	progress func()

	// needsRedelay is true if the server's clock may have been set back, and the method redelay has not yet corrected the
	// due times of all delayed tasks.
	needsRedelay bool
	// checked is the cursor of redelay: the number of tasks at the end of the set that need no change.
	checked int64
}

// promote moves the delayed tasks that are due. It returns a count of commands, by which the caller paces its polling: 1 if
// a single read sufficed, because the first delayed task is unchanged and not yet due, and otherwise 2. Commands use ctx.
// Canceling stop makes promote return after the current batch.
func (p *promoter) promote(stop, ctx context.Context) (commands int, err error) {
	head, err := p.client.ZRangeWithScores(ctx, p.names.delayed, 0, 0).Result()
	if err != nil {
		return 1, commandError("inspect", p.names.delayed, err)
	}
	keyWaiters := len(head) > 0 && head[0].Score < 0
	if err := p.repairer.step(ctx, p.client, p.names.tasks, keyWaiters); err != nil {
		return 2, err
	}
	if len(head) == 0 {
		p.first, p.firstDue = "", time.Time{}
		return 1, nil
	}
	first, _ := head[0].Member.(string)
	if !keyWaiters && first == p.first && time.Now().Before(p.firstDue) {
		return 1, nil
	}
	return 2, p.moveDue(stop, ctx, first)
}

// moveDue runs promote.lua until no task is due or stop is canceled. first is the head of the sorted set of delayed tasks,
// as the caller has read it.
func (p *promoter) moveDue(stop, ctx context.Context, first string) error {
	for {
		n, err := p.run(ctx, 2, script.Promote, []string{p.names.delayed, p.names.tasks, p.names.dead}, promoteBatch)
		if err != nil {
			return err
		}
		moved, wait := n[0], n[1]
		if (moved == promoteBatch || moved > 0 && wait == 0) && stop.Err() == nil {
			if p.progress != nil {
				p.progress()
			}
			continue
		}
		p.first, p.firstDue = "", time.Time{}
		if wait >= 0 {
			p.firstDue = time.Now().Add(time.Duration(wait) * time.Millisecond)
			if moved == 0 {
				p.first = first
			}
		}
		return nil
	}
}

// redelay checks up to a thousand delayed tasks, and restarts the delay of those that were added before the server's clock
// was set back. After an error, the next call checks the same tasks again.
func (p *promoter) redelay(ctx context.Context) {
	n, err := p.run(ctx, 2, script.Redelay, []string{p.names.delayed, p.names.tasks}, p.checked)
	if err == nil {
		p.needsRedelay, p.checked = n[0] != 0, n[1]
	}
	p.first = "" // force promote to run its script: a task may be due earlier now
}

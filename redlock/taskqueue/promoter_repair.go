package taskqueue

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
	"github.com/quorumlock/quorumlock/redlock/taskqueue/internal/script"
)

// A repairer corrects the index of a queue's ordering and uniqueness keys after a plain XACK, or a worker of an earlier
// version, has ended or moved tasks without updating the index. It also rebuilds an index that was lost. See
// index.lua.
type repairer struct {
	// fifoCursor and holdCursor are the cursors of sweep.lua and stale.lua. They are "" at the beginning of a pass over the
	// index.
	fifoCursor, holdCursor string
	// nextPass is when to check the index again if no task waits for its ordering key.
	nextPass time.Time

	// rebuildPass is the current pass of reindex.lua, or 0 if the index is not being rebuilt. rebuildCursors are its cursors.
	rebuildPass    int
	rebuildCursors []any
	// onLost is called when a rebuild begins.
	onLost func()
}

// step checks a part of the index. While tasks wait for their ordering key (tasksWait), every step checks some ordering
// keys. In addition, one pass per DefaultHousekeeping covers all ordering and uniqueness keys, only to free memory. Server
// errors in that pass are not reported, because an application that uses no keys may lack the permission for the index.
func (r *repairer) step(ctx context.Context, client redis.UniversalClient, stream string, tasksWait bool) error {
	due := !time.Now().Before(r.nextPass)
	var err error
	if tasksWait || r.fifoCursor != "" || due && r.holdCursor == "" {
		err = r.sweep(ctx, client, stream, tasksWait)
	}
	if err == nil {
		err = r.rebuild(ctx, client, stream)
	}
	if err == nil && due && (r.fifoCursor == "" || r.holdCursor != "") {
		if err = r.repairHolds(ctx, client, stream); r.holdCursor == "" {
			r.nextPass = time.Now().Add(DefaultHousekeeping)
		}
	}
	if tasksWait || !isServerError(err) {
		return err
	}
	r.nextPass = time.Now().Add(DefaultHousekeeping)
	return nil
}

// sweep checks the next ordering keys, and begins a rebuild if the index is lost.
func (r *repairer) sweep(ctx context.Context, client redis.UniversalClient, stream string, tasksWait bool) error {
	raw, err := run(ctx, client, indexCall(script.Sweep, stream, r.fifoCursor, tasksWait))
	r.fifoCursor = ""
	if err != nil {
		return err
	}
	reply, _ := raw.([]any)
	if len(reply) != 2 {
		return replyError(script.Sweep.Name, raw)
	}
	if r.fifoCursor, _ = reply[0].(string); reply[1] == any(int64(1)) && r.rebuildPass == 0 {
		r.rebuildPass, r.rebuildCursors = 1, firstCursors("-")
		r.onLost()
	}
	return nil
}

// rebuildSteps is how many calls of reindex.lua one step makes, so that delayed tasks are still moved while a long queue is indexed.
const rebuildSteps = 20

// rebuild continues to rebuild the index, if that has begun.
func (r *repairer) rebuild(ctx context.Context, client redis.UniversalClient, stream string) error {
	for step := 0; step < rebuildSteps && r.rebuildPass > 0; step++ {
		raw, err := run(ctx, client, indexCall(script.Reindex, stream, append(r.rebuildCursors, r.rebuildPass)...))
		if err != nil {
			return err
		}
		cursors, _, err := parseScanReply(script.Reindex, raw, 0)
		switch {
		case err != nil:
			return err
		case len(cursors) > 0:
			r.rebuildCursors = cursors
		case r.rebuildPass == 1:
			r.rebuildPass, r.rebuildCursors = 2, firstCursors(lastEntryID) // waiting tasks are not in the stream
		default:
			r.rebuildPass = 0
		}
	}
	return nil
}

// lastEntryID is the greatest ID that an entry can have.
const lastEntryID = "18446744073709551615-18446744073709551615"

// repairHolds corrects the outdated holds (reservations of uniqueness keys; see unique.lua) on the next page of the index.
func (r *repairer) repairHolds(ctx context.Context, client redis.UniversalClient, stream string) error {
	raw, err := run(ctx, client, indexCall(script.Stale, stream, r.holdCursor))
	if err != nil {
		return err
	}
	reply, _ := raw.([]any)
	if len(reply) == 0 {
		return replyError(script.Stale.Name, raw)
	}
	if r.holdCursor, _ = reply[0].(string); len(reply) > 1 {
		_, err = relocate(ctx, client, stream, reply[1:])
	}
	return err
}

// relocate corrects stale holds, which are reservations of uniqueness keys whose tasks have moved or ended; see unique.lua.
// To do so it searches the queue for those tasks. It returns the ID of a task with the option Unique that is still waiting
// or running, or "" if there is none.
func relocate(ctx context.Context, client redis.UniversalClient, stream string, holds []any) (task string, err error) {
	err = scan(script.Relocate, "-", 2, func(cursors []any) (any, error) {
		return run(ctx, client, indexCall(script.Relocate, stream, append(cursors, holds...)...))
	}, func(values []any) {
		if id, _ := values[0].(string); id != "" {
			task = id
		}
		holds, _ = values[1].([]any)
	})
	return task, err
}

// indexCall returns a script call that declares a queue's stream, its delayed tasks and its index as keys.
func indexCall(s redisscript.Script, stream string, args ...any) redisscript.Call {
	return withIndex(redisscript.Call{Script: s, Keys: []string{stream}, Args: args})
}

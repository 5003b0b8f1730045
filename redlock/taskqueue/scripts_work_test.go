package taskqueue_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/internal/redisscript/scripttest"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// The most work that one script call may do. An element is a command, an item of a command's reply, or an entry that XTRIM deletes.
const (
	maxScriptElements = 16_000
	maxScriptBytes    = 32 << 20
)

// skewedData has ways to fill a queue that would make a careless script read too much.
var skewedData = map[string]func(t *testing.T, c *redis.Client){
	"equal due times": func(t *testing.T, c *redis.Client) {
		gone := publish(t, c, "gone", taskqueue.Unique("key"), taskqueue.Delay(time.Hour))
		task := c.ZPopMin(t.Context(), delayedKey).Val()[0] // its uniqueness key is now stale
		delayTogether(t, c, 20_000, task.Score, gone)
		delayMany(t, c, 20_000, task.Score+1) // these have no time of publication
		delayMany(t, c, 500, 1)
	},
	"one ordering key": func(t *testing.T, c *redis.Client) {
		createGroups(t, c, "destroyed")
		publishMany(t, c, 8000, "task", taskqueue.OneAtATime("ada"))
		createGroups(t, c, taskqueue.DefaultGroup)
		testkit.Must(t, c.XGroupDestroy(t.Context(), tasksKey, "destroyed").Err())
	},
	"one uniqueness key": func(t *testing.T, c *redis.Client) {
		addEntries(t, c, deadKey, 3000, "task", "unique_key", "key")
		_, err := inspector(t, c).RequeueAll(t.Context(), "")
		testkit.Must(t, err)
	},
	"large tasks after small ones": func(t *testing.T, c *redis.Client) {
		large := strings.Repeat("x", 1<<20)
		for _, stream := range []string{tasksKey, deadKey} {
			addEntries(t, c, stream, 130, "small")
			addEntries(t, c, stream, 40, large)
		}
		delayTogether(t, c, 40, 4e12, large)
	},
	"many groups": func(t *testing.T, c *redis.Client) {
		for n := range 50 {
			createGroups(t, c, fmt.Sprint("group-", n))
		}
		addEntries(t, c, tasksKey, 1, strings.Repeat("x", 1<<20))
		addEntries(t, c, tasksKey, 600, "small")
		for n := range 20 {
			member := packed("payload", `"`+strings.Repeat("x", 40<<10)+`"`, "key", fmt.Sprint(n), "task", fmt.Sprint("d-", n))
			testkit.Must(t, c.ZAdd(t.Context(), delayedKey, redis.Z{Score: 1, Member: member}).Err())
		}
	},
	"many dead letters": func(t *testing.T, c *redis.Client) { addEntries(t, c, deadKey, 25_000, "task") },
}

// Every script runs on each kind of skewed data, and no call may exceed the limits.
func TestProveScripts_DoBoundedWorkOnSkewedData(t *testing.T) {
	t.Parallel()
	var tested []string
	cases := 0
	for name, fill := range skewedData {
		t.Run(name, func(t *testing.T) {
			admin := client(t, &redis.Options{Addr: newClient(t).Options().Addr, ReadTimeout: time.Minute})
			cases++
			fill(t, admin)
			testkit.Must(t, admin.ScriptFlush(t.Context()).Err()) // so that the client sends each script's source
			c, meter := client(t, &redis.Options{Addr: admin.Options().Addr, ReadTimeout: time.Minute}), &workMeter{most: map[string]work{}}
			c.AddHook(commandHook(meter.measure))
			inspectAndPublish(t, c)
			maintainAndConsume(t, c)
			for _, script := range slices.Sorted(maps.Keys(meter.most)) {
				if w := meter.most[script]; w.elements > maxScriptElements || w.bytes > maxScriptBytes {
					t.Errorf("a call of %s.lua handled %d elements or %d bytes, want at most %d and %d", script, w.elements, w.bytes, maxScriptElements, maxScriptBytes)
				}
				tested = append(tested, script)
			}
			t.Logf("the most elements and bytes of one call: %v", meter.most)
		})
	}
	if cases == len(skewedData) { // -run may have selected only some
		scripttest.CoversAll(t, "internal/script", tested)
	}
}

// inspectAndPublish runs the scripts of an Inspector and a Producer.
func inspectAndPublish(t *testing.T, c *redis.Client) {
	ctx, i := t.Context(), inspector(t, c)
	createGroups(t, c, taskqueue.DefaultGroup)
	stats(t, c)
	_, _, findErr := i.Find(ctx, "none")
	_, resumeErr := i.Resume(ctx)
	_, purgeErr := i.Purge(ctx, "1-1")
	testkit.Must(t, errors.Join(findErr, resumeErr, purgeErr))
	cancelTask(t, i, "none", taskqueue.NotFound)
	publish(t, c, "task", taskqueue.Unique("key"))
	publish(t, c, "task", taskqueue.UniqueUntilStarted("key"))
	publishMany(t, c, 2, "task", taskqueue.OneAtATime("ada"))
	publishMany(t, c, 6, "task")
}

// maintainAndConsume runs the scripts of a Maintainer and a Consumer.
func maintainAndConsume(t *testing.T, c *redis.Client) {
	ctx, q, steps := t.Context(), newQueue(t, c), taskqueue.Steps{Client: c, Queue: queue}
	testkit.Must(t, steps.Maintain(ctx, reportSchedule(time.Hour), taskqueue.WithRetention(0, 200)))
	_, err := inspector(t, c).RequeueAll(ctx, "")
	testkit.Must(t, err)

	entries, err := steps.Take(ctx, taskqueue.DefaultGroup, "one", 500)
	testkit.Must(t, err)
	for n, e := range entries[:min(len(entries), 5)] {
		testkit.Must(t, q.Extend(ctx, e.Attempt))
		switch n {
		case 0:
			_, err = q.Fail(ctx, e.Attempt, taskqueue.Failure{RetryStream: tasksKey, DeadStream: deadKey, Delayed: delayedKey, MaxRetries: 1, Delay: time.Hour})
		case 1:
			err = q.Release(ctx, e.Attempt)
		case 2:
			err = steps.Skip(ctx, e)
		case 3:
			_, err = inspector(t, c).Cancel(ctx, cmp.Or(e.Fields["task"], e.ID))
			_ = q.Finish(ctx, e.Attempt) // confirms the cancellation, and returns ErrCancelled
		}
		testkit.Must(t, err)
	}
	_, err = q.Reclaim(ctx, taskqueue.ReclaimArgs{
		Stream: tasksKey, Group: taskqueue.DefaultGroup, Consumer: "two", DeadStream: deadKey, Visibility: time.Millisecond, Count: 500, MaxDeliveries: 5,
	})
	testkit.Must(t, err)

	done := make(chan struct{}, 20)
	publishMany(t, c, 20, "task")
	stop := start(t, c, doNothing, taskqueue.WithName("two"), taskqueue.WithConcurrency(100), taskqueue.WithVisibility(time.Hour),
		taskqueue.WithHooks(taskqueue.Hooks{Done: func(taskqueue.DoneEvent) {
			select {
			case done <- struct{}{}:
			default:
			}
		}}))
	for range cap(done) {
		<-done // without a time limit, because measuring makes the scripts slow
	}
	stop()

	publishMany(t, c, 2, "task", taskqueue.OneAtATime("ada"))
	testkit.Must(t, c.Del(ctx, turnsKey).Err())
	_, err = steps.Repair(ctx)
	testkit.Must(t, err)
}

// addEntries adds n tasks to a stream. Each has the fields in more.
func addEntries(t *testing.T, c *redis.Client, stream string, n int, payload string, more ...string) {
	t.Helper()
	_, err := c.Pipelined(t.Context(), func(p redis.Pipeliner) error {
		for i := range n {
			p.XAdd(t.Context(), &redis.XAddArgs{Stream: stream, Values: append([]string{"payload", `"` + payload + `"`, "task", fmt.Sprint("t-", i)}, more...)})
		}
		return nil
	})
	testkit.Must(t, err)
}

// delayTogether adds n delayed tasks with the same due time, as a Producer would have stored them.
func delayTogether(t *testing.T, c *redis.Client, n int, due float64, payload string) {
	t.Helper()
	tasks := make([]redis.Z, n)
	for i := range tasks {
		tasks[i] = redis.Z{Score: due, Member: packed("published_us", fmt.Sprint(1e15+int64(i)), "payload", `"`+payload+`"`, "task", fmt.Sprint("p-", i))}
	}
	testkit.Must(t, c.ZAdd(t.Context(), delayedKey, tasks...).Err())
}

type work struct{ elements, bytes int64 }

// A workMeter records the most work that one call of each script has done.
type workMeter struct {
	mu   sync.Mutex
	most map[string]work
}

// meteredScript wraps the source of a script, so that it counts the arguments and the replies of its commands.
const meteredScript = `local server, elements, bytes = redis, 0, 0
local function add_bytes(value)
  if type(value) == 'string' then
    bytes = bytes + #value
  elseif type(value) == 'table' then
    for _, item in ipairs(value) do add_bytes(item) end
  end
end
local function metered(call)
  return function(command, ...)
    local reply = call(command, ...)
    add_bytes({reply or '', ...})
    elements = elements + 1 + (type(reply) == 'table' and #reply or command == 'XTRIM' and reply or 0)
    return reply
  end
end
local redis = {call = metered(server.call), pcall = metered(server.pcall), sha1hex = server.sha1hex}
local reply = (function() %s end)()
return {elements, bytes, reply}`

// scriptHeader matches the first line of each file in a script's source. The last match names the script.
var scriptHeader = regexp.MustCompile(`(?m)^-- (\w+)\.lua: `)

// measure is a commandHook that runs each script inside meteredScript.
func (m *workMeter) measure(ctx context.Context, cmd redis.Cmder, send redis.ProcessHook) error {
	if cmd.Name() != "eval" {
		return send(ctx, cmd)
	}
	args := slices.Clone(cmd.Args())
	source, _ := args[1].(string)
	args[1] = fmt.Sprintf(meteredScript, source)
	metered := redis.NewCmd(ctx, args...)
	if err := send(ctx, metered); err != nil {
		return err
	}
	reply := metered.Val().([]any)
	cmd.(interface{ SetVal(any) }).SetVal(reply[2])
	headers := scriptHeader.FindAllStringSubmatch(source, -1)
	name := headers[len(headers)-1][1]
	m.mu.Lock()
	defer m.mu.Unlock()
	m.most[name] = work{max(m.most[name].elements, reply[0].(int64)), max(m.most[name].bytes, reply[1].(int64))}
	return nil
}

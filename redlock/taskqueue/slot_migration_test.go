package taskqueue_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// A slotMover moves the queue's slot between the two nodes of a Cluster, key by key, as redis-cli --cluster reshard does.
type slotMover struct {
	t        *testing.T
	from, to *redis.Client
	slot     int
}

func newSlotMover(t *testing.T) (*slotMover, *redis.ClusterClient) {
	t.Helper()
	nodes := quorumtest.Cluster(t)
	c := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{nodes[0].Options().Addr}})
	t.Cleanup(func() { _ = c.Close() })
	slot := int(nodes[0].ClusterKeySlot(t.Context(), tasksKey).Val())
	return &slotMover{t: t, from: nodes[slot/8192], to: nodes[1-slot/8192], slot: slot}, c
}

func (m *slotMover) setSlot(on *redis.Client, state string, node *redis.Client) {
	id, err := node.Do(m.t.Context(), "CLUSTER", "MYID").Text()
	testkit.Must(m.t, errors.Join(err, on.Do(m.t.Context(), "CLUSTER", "SETSLOT", m.slot, state, id).Err()))
}

func (m *slotMover) begin() {
	m.setSlot(m.to, "IMPORTING", m.from)
	m.setSlot(m.from, "MIGRATING", m.to)
}

// move migrates one key. It fails the test with BUSYKEY if a script has already created the key on the target node.
func (m *slotMover) move(key string) {
	host, port, _ := net.SplitHostPort(m.to.Options().Addr)
	testkit.Must(m.t, m.from.Migrate(m.t.Context(), host, port, key, 0, time.Minute).Err())
}

// finish moves the remaining keys, and assigns the slot to the target node. It pauses before moving each key other than a
// deduplication key, so that clients send commands at every stage of the migration.
func (m *slotMover) finish(pause time.Duration) {
	for {
		keys, err := m.from.ClusterGetKeysInSlot(m.t.Context(), m.slot, 1).Result()
		testkit.Must(m.t, err)
		if len(keys) == 0 {
			break
		}
		if !strings.Contains(keys[0], "dedupe") {
			time.Sleep(pause)
		}
		m.move(keys[0])
	}
	time.Sleep(pause)
	m.setSlot(m.to, "NODE", m.to)
	m.setSlot(m.from, "NODE", m.to)
	testkit.Eventually(m.t, "both nodes know the new epoch", func() bool { // otherwise a late message could undo the next migration
		return infoField(m.from, "cluster_current_epoch") == infoField(m.to, "cluster_my_epoch")
	})
	m.from, m.to = m.to, m.from
}

func infoField(node *redis.Client, name string) string {
	_, rest, _ := strings.Cut(node.ClusterInfo(context.Background()).Val(), name+":")
	value, _, _ := strings.Cut(rest, "\r")
	return value
}

// The queue's hash slot is migrated between Cluster nodes while tasks are published and run. No successfully published task
// may be lost or run twice, and the tasks of each ordering key must stay in order.
func TestProveSlotMigration_LosesAndRepeatsNoTask(t *testing.T) {
	t.Parallel()
	const customers = 20
	tasks, migrations := scaled(1_000, 20_000), scaled(2, 10)
	mover, c := newSlotMover(t)
	r := newOrderChecker(t)
	var ran journal
	for _, limit := range []int{0, 1000} {
		start(t, c, func(ctx context.Context, task taskqueue.Task[string]) error {
			if task.Key != "" {
				return r.handle(ctx, task)
			}
			ran.add("%s", task.Payload)
			return nil
		}, taskqueue.WithLimit(limit), taskqueue.WithHooks(taskqueue.Hooks{
			Failed: func(taskqueue.FailedEvent) {}, Error: func(taskqueue.ErrorEvent) {},
			Refused: func(e taskqueue.RefusedEvent) { t.Errorf("an outcome was refused: %v", e.Err) },
		}))
	}
	var published, allowed atomic.Int64
	var producers sync.WaitGroup
	defer producers.Wait()
	defer allowed.Store(int64(tasks)) // also if the test fails
	for n := range customers {
		producers.Go(func() {
			for round := range tasks / customers / tasksPerRound {
				for published.Load() > allowed.Load() {
					time.Sleep(time.Millisecond)
				}
				publishRound(t, producer(t, c), fmt.Sprint("customer-", n), round)
				published.Add(tasksPerRound)
			}
		})
	}
	for n := range migrations { // each migration starts while the producers are publishing the next share of the tasks
		share := int64(tasks / migrations)
		allowed.Store(int64(n+1) * share)
		testkit.Eventually(t, "more tasks are published", func() bool { return published.Load() >= int64(n)*share+share/3 })
		mover.begin()
		mover.move([]string{tasksKey, turnsKey, delayedKey}[n%3])
		mover.finish(15 * time.Millisecond)
	}
	producers.Wait()
	keyed := tasks / tasksPerRound * keyedPerRound
	testkit.Eventually(t, "all tasks are done", func() bool { return r.isDone(keyed)() && len(ran.all()) >= tasks-keyed && idle(t, c) })
	distinct := make(map[string]bool)
	for _, payload := range ran.all() {
		distinct[payload] = true
	}
	lost, twice := tasks-r.done-len(distinct), len(ran.all())-len(distinct)
	t.Logf("%d tasks through %d migrations: %d lost, %d ran twice", tasks, migrations, lost, twice)
	if lost != 0 || twice != 0 {
		t.Error("tasks were lost or ran twice, want neither")
	}
}

const tasksPerRound, keyedPerRound = 10, 6

// publishRound publishes tasks with each kind of option. It retries a call that the Cluster has rejected.
func publishRound(t *testing.T, p *taskqueue.Producer[string], customer string, round int) {
	insist := func(call func() error) {
		for err := call(); err != nil && !t.Failed(); err = call() {
			if _, refused := errors.AsType[redis.Error](err); !refused || errors.Is(err, taskqueue.ErrUnknown) {
				t.Error(err)
				return
			}
		}
	}
	one := func(payload string, opts ...taskqueue.PublishOption) {
		insist(func() error { _, err := p.Publish(t.Context(), payload, opts...); return err })
	}
	var keyed []string
	for n := range keyedPerRound {
		keyed = append(keyed, fmt.Sprint(customer, " ", round*keyedPerRound+n))
	}
	key, name := taskqueue.OneAtATime(customer), fmt.Sprint(customer, "/", round)
	one(keyed[0], key)
	insist(func() error { _, err := p.PublishMany(t.Context(), keyed[1:], key); return err })
	one(name + " plain")
	one(name+" delayed", taskqueue.Delay(time.Millisecond))
	one(name+" deduplicated", taskqueue.Dedupe(name, time.Hour))
	one(name+" unique", taskqueue.Unique(name))
}

// During a slot migration, publishing with an ordering key is rejected while the stream is on one node and the index is on
// the other.
func TestProveSlotMigration_RejectsOrderedPublishWhileKeysAreSplit(t *testing.T) {
	t.Parallel()
	mover, c := newSlotMover(t)
	p, key := producer(t, c), taskqueue.OneAtATime("ada")
	_, err := p.PublishMany(t.Context(), []string{"0", "1", "2"}, key)
	testkit.Must(t, err)
	mover.begin()
	mover.move(tasksKey)
	if _, err := p.PublishMany(t.Context(), []string{"3", "4", "5"}, key); err == nil || errors.Is(err, taskqueue.ErrUnknown) {
		t.Errorf("PublishMany = %v, want a refusal", err)
	}
	if s := stats(t, c); s.Entries != 1 || s.InTurn != 2 {
		t.Errorf("the stats are %+v, want the first three tasks", s)
	}
	mover.finish(0)
}

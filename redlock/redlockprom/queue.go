package redlockprom

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/singleflight"

	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// TaskHooks returns hooks for [taskqueue.WithHooks] that count the events of a consumer, and then call the hooks in own.
// The argument queue is the value of the label "queue". If own.Error, own.Failed or own.Poisoned is nil, errors or dead
// letters are logged, as they are without hooks.
func (m *Metrics) TaskHooks(queue string, own taskqueue.Hooks) taskqueue.Hooks {
	queue = text(queue)
	done := m.tries.WithLabelValues(queue, "done")
	lost, refused := m.lost.WithLabelValues(queue), m.refused.WithLabelValues(queue)
	reclaimed, poisoned := m.reclaimed.WithLabelValues(queue), m.poisoned.WithLabelValues(queue)
	if own.Error == nil {
		log := &warnings{about: "taskqueue: a consumer of queue " + queue}
		own.Error = func(e taskqueue.ErrorEvent) { log.write(e.Op, e.Err) }
	}
	log := &warnings{about: "taskqueue: a task of queue " + queue}
	logDeadLetter := func(why error) {
		log.say("was moved to the dead-letter queue, and will not be retried: run redlock queue dead "+queue, why)
	}
	if own.Failed == nil {
		own.Failed = func(e taskqueue.FailedEvent) {
			if e.Result == taskqueue.DeadLettered {
				logDeadLetter(e.Err)
			}
		}
	}
	if own.Poisoned == nil {
		own.Poisoned = func(taskqueue.PoisonedEvent) { logDeadLetter(errPoisoned) }
	}
	hooks := own
	hooks.Done = both(func(e taskqueue.DoneEvent) { done.Observe(e.Took.Seconds()) }, own.Done)
	hooks.Failed = both(func(e taskqueue.FailedEvent) {
		m.tries.WithLabelValues(queue, outcomes[e.Result]).Observe(e.Took.Seconds())
	}, own.Failed)
	hooks.Lost = both(func(taskqueue.LostEvent) { lost.Inc() }, own.Lost)
	hooks.Refused = both(func(taskqueue.RefusedEvent) { refused.Inc() }, own.Refused)
	hooks.Reclaimed = both(func(taskqueue.ReclaimedEvent) { reclaimed.Inc() }, own.Reclaimed)
	hooks.Poisoned = both(func(taskqueue.PoisonedEvent) { poisoned.Inc() }, own.Poisoned)
	hooks.Error = both(func(e taskqueue.ErrorEvent) { m.taskErrors.WithLabelValues(queue, e.Op).Inc() }, own.Error)
	return hooks
}

var errPoisoned = errors.New("the maximum number of deliveries was reached: each consumer crashed or stalled while it had the task")

// outcomes are the labels for what became of a failed task.
var outcomes = map[taskqueue.FailResult]string{
	0: "unknown", taskqueue.Retried: "retried", taskqueue.Delayed: "retried", taskqueue.DeadLettered: "dead",
}

// taskEvents are the metrics that the hooks of a consumer count.
type taskEvents struct {
	tries                                          *prometheus.HistogramVec
	lost, refused, reclaimed, poisoned, taskErrors *prometheus.CounterVec
}

func newTaskEvents() taskEvents {
	return taskEvents{
		tries: times("redlock_queue_task_seconds",
			"Duration of handler calls, by outcome: done, retried, dead (dead-lettered) or unknown (task deleted, or reply lost).", "queue", "outcome"),
		lost:      count("redlock_queue_lost_total", "Running handlers interrupted because their task was canceled or may have been redelivered.", "queue"),
		refused:   count("redlock_queue_refused_total", "Handler results rejected because the task had been canceled or redelivered.", "queue"),
		reclaimed: count("redlock_queue_reclaimed_total", "Tasks that this consumer took over from unresponsive consumers.", "queue"),
		poisoned:  count("redlock_queue_poisoned_total", "Tasks dead-lettered because their consumers kept crashing or stalling.", "queue"),
		taskErrors: count("redlock_queue_errors_total",
			"Failed operations of the consumer: read (fetch tasks), reclaim (take over tasks), extend (the visibility timeout), "+
				"settle (report results), move (delayed tasks), drop (leave the group), name (another process uses the consumer's name).",
			"queue", "operation"),
	}
}

func (e taskEvents) vectors() []prometheus.Collector {
	return []prometheus.Collector{e.tries, e.lost, e.refused, e.reclaimed, e.poisoned, e.taskErrors}
}

// AddQueue exports the length of a queue, and the state of its dead letters and consumer groups. Each scrape queries the
// queue's Redis server. The values describe the whole queue, so it is enough if one process exports them.
func (m *Metrics) AddQueue(queue string, inspector *taskqueue.Inspector) {
	if isMissing("AddQueue", inspector) {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.queues[text(queue)] = inspector
}

// queueGauges are read from the state of a queue.
var queueGauges = []reading[taskqueue.Stats]{
	gauge("redlock_queue_entries", "Length of the stream: tasks that are waiting or running, or that another group still needs.",
		func(s taskqueue.Stats) float64 { return float64(s.Entries) }, "queue"),
	gauge("redlock_queue_in_turn", "Tasks waiting for an earlier task with the same ordering key, counted once per consumer group.",
		func(s taskqueue.Stats) float64 { return float64(s.InTurn) }, "queue"),
	gauge("redlock_queue_delayed", "Delayed tasks and retries that have not been moved to the stream yet.", func(s taskqueue.Stats) float64 { return float64(s.Delayed) }, "queue"),
	gauge("redlock_queue_dead_letters", "Tasks in the dead-letter queue.",
		func(s taskqueue.Stats) float64 { return float64(s.Dead) }, "queue"),
	gauge("redlock_queue_paused", "1 if the queue is paused, else 0.", func(s taskqueue.Stats) float64 { return truth(s.Paused) }, "queue"),
}

// groupGauges are read for each consumer group.
var groupGauges = []reading[taskqueue.GroupStats]{
	gauge("redlock_queue_group_consumers", "Consumers in the consumer group.",
		func(g taskqueue.GroupStats) float64 { return float64(g.Consumers) }, "queue", "group"),
	gauge("redlock_queue_group_pending", "Tasks delivered to the consumer group and not acknowledged yet.",
		func(g taskqueue.GroupStats) float64 { return float64(g.Pending) }, "queue", "group"),
	gauge("redlock_queue_group_unread", "Tasks not delivered to the consumer group yet (its lag), or -1 if unknown.",
		func(g taskqueue.GroupStats) float64 { return float64(g.Unread) }, "queue", "group"),
}

var (
	queueUpDesc = prometheus.NewDesc("redlock_queue_up", "1 if the scrape could read the queue's state from Redis, else 0.", []string{"queue"}, nil)
	oldestDesc  = prometheus.NewDesc("redlock_queue_oldest_timestamp_seconds",
		"Unix time at which the oldest unfinished task became due, including retries and ordered tasks. Absent if there is none.", []string{"queue"}, nil)
)

// queuePatience is how long a scrape waits for the servers of all queues.
const queuePatience = time.Second

func (m *Metrics) collectQueues(metrics chan<- prometheus.Metric) {
	m.mu.Lock()
	queues := maps.Clone(m.queues)
	m.mu.Unlock()
	answers := make(map[string]<-chan singleflight.Result)
	for queue, inspector := range queues {
		answers[queue] = m.ask(queue, inspector)
	}
	patience, stop := context.WithTimeout(context.Background(), queuePatience)
	defer stop()
	for queue, answer := range answers {
		var up bool
		select {
		case a := <-answer:
			if up = a.Err == nil; up {
				collectQueue(metrics, queue, a.Val.(taskqueue.Stats))
			}
		case <-patience.Done():
		}
		metrics <- prometheus.MustNewConstMetric(queueUpDesc, prometheus.GaugeValue, truth(up), queue)
	}
}

// ask asks for the state of a queue. A client may wait for much longer than a scrape can, so calls for the same queue
// share one answer: else they would pile up while the server hangs.
func (m *Metrics) ask(queue string, inspector *taskqueue.Inspector) <-chan singleflight.Result {
	return m.asks.DoChan(queue, func() (any, error) {
		ctx, stop := context.WithTimeout(context.Background(), queuePatience)
		defer stop()
		return inspector.Stats(ctx)
	})
}

func collectQueue(metrics chan<- prometheus.Metric, queue string, s taskqueue.Stats) {
	collect(metrics, queueGauges, s, queue)
	if !s.Oldest.IsZero() {
		metrics <- prometheus.MustNewConstMetric(oldestDesc, prometheus.GaugeValue, float64(s.Oldest.UnixMilli())/1000, queue)
	}
	for _, group := range s.Groups {
		collect(metrics, groupGauges, group, queue, text(group.Name))
	}
}

package main

import "github.com/quorumlock/quorumlock/redlock/taskqueue"

// PublishInOrder adds a task that runs after the earlier tasks with the same Key.
//
// It has its own file so that the tests can build this program with a release that lacks [taskqueue.OneAtATime].
func (q *Tasks) PublishInOrder(t Task, published *Task) error {
	producer, err := taskqueue.NewProducer[string](q.c.data, t.Queue)
	if err != nil {
		return err
	}
	receipt, err := producer.Publish(q.c.ctx, t.Payload, taskqueue.OneAtATime(t.Key))
	*published = t
	published.ID = receipt.ID
	return err
}

package suites

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/tests"
	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// watermillSuite is watermill's conformance suite for message brokers. The task queue acts as the broker.
var watermillSuite = suite{
	name: "watermill, message brokers",
	prepare: func(t *testing.T) (string, []foreignTest) {
		return adapterTests(t, "github.com/ThreeDotsLabs/watermill", "TestWatermill_PassesBrokerTest", "WATERMILL_TEST", brokerTests)
	},
	expectedFailures: map[string]documentedDifference{
		"NewSubscriberReceivesOldMessages": {page: "redlock/taskqueue/doc.go", quotation: "Finished tasks are deleted at once with one group"},
	},
}

var brokerTests = map[string]func(*testing.T, tests.TestContext, tests.PubSubConstructor){
	"PublishSubscribe":                  tests.TestPublishSubscribe,
	"ConcurrentSubscribe":               tests.TestConcurrentSubscribe,
	"ConcurrentSubscribeMultipleTopics": tests.TestConcurrentSubscribeMultipleTopics,
	"ResendOnError":                     tests.TestResendOnError,
	"NoAck":                             tests.TestNoAck,
	"ContinueAfterSubscribeClose":       tests.TestContinueAfterSubscribeClose,
	"ConcurrentClose":                   tests.TestConcurrentClose,
	"ContinueAfterErrors":               tests.TestContinueAfterErrors,
	"PublishSubscribeInOrder":           tests.TestPublishSubscribeInOrder,
	"PublisherClose":                    tests.TestPublisherClose,
	"Topic":                             tests.TestTopic,
	"MessageCtx":                        tests.TestMessageCtx,
	"SubscribeCtx":                      tests.TestSubscribeCtx,
	"NewSubscriberReceivesOldMessages":  tests.TestNewSubscriberReceivesOldMessages,
	"Reconnect":                         tests.TestReconnect,
	"ConsumerGroups": func(t *testing.T, all tests.TestContext, _ tests.PubSubConstructor) {
		t.Helper()
		tests.TestConsumerGroups(t, all, newBroker(t).open)
	},
}

// TestProveSuites runs this test in a child process, once for each of brokerTests. WATERMILL_TEST names the test.
func TestWatermill_PassesBrokerTest(t *testing.T) {
	test, asked := brokerTests[os.Getenv("WATERMILL_TEST")]
	if !asked {
		t.Skip("TestProveSuites runs this")
	}
	b := newBroker(t)
	switch os.Getenv("WATERMILL_TEST") {
	case "NoAck", "PublishSubscribeInOrder":
		b.inOrder = true
	case "Reconnect": // the test compares the received messages with a list to which its publishers are still appending
		b.delay = 20 * time.Millisecond
	}
	all := tests.TestContext{TestID: tests.NewTestID(), Features: tests.Features{
		ConsumerGroups: true, Persistent: true, GuaranteedOrder: true, NewSubscriberReceivesOldMessages: true,
		// Redis crashes without replying, and then restarts.
		RestartServiceCommand: []string{"sh", "-c", "redis-cli -p " + b.port + " debug crash-and-recover 100 || true"},
	}}
	test(t, all, func(t *testing.T) (message.Publisher, message.Subscriber) { return b.open(t, taskqueue.DefaultGroup) })
}

// A broker is a Redis server with a queue for each topic.
type broker struct {
	client  *redis.Client
	port    string
	inOrder bool          // deliver messages with the same payload one at a time, in order
	delay   time.Duration // delay before each message is delivered
}

func newBroker(t *testing.T) broker {
	t.Helper()
	addr := quorumtest.RedisServer(t, redisserver.WithPersistence(), redisserver.WithConfig("--enable-debug-command", "local")).Addr()
	client := redis.NewClient(&redis.Options{Addr: addr})
	t.Cleanup(func() { _ = client.Close() })
	_, port, _ := net.SplitHostPort(addr)
	return broker{client: client, port: port}
}

// open returns a publisher and a subscriber of a group.
func (b broker) open(_ *testing.T, group string) (message.Publisher, message.Subscriber) {
	s := &subscriber{broker: b, group: group}
	s.closing, s.close = context.WithCancel(context.Background())
	return publisher(b), s
}

// An envelope is a watermill message encoded as the payload of a task.
type envelope struct {
	UUID     string
	Metadata message.Metadata
	Payload  message.Payload
}

type publisher broker

func (p publisher) Publish(topic string, messages ...*message.Message) error {
	producer, err := taskqueue.NewProducer[envelope](p.client, topic)
	if err != nil {
		return err
	}
	envelopes := make([]envelope, len(messages))
	for i, m := range messages {
		envelopes[i] = envelope{m.UUID, m.Metadata, m.Payload}
		if p.inOrder {
			if _, err := producer.Publish(context.Background(), envelopes[i], taskqueue.OneAtATime(string(m.Payload))); err != nil {
				return err
			}
		}
	}
	if !p.inOrder {
		_, err = producer.PublishMany(context.Background(), envelopes)
	}
	return err
}

func (publisher) Close() error { return nil }

type subscriber struct {
	broker
	group   string
	closing context.Context
	close   context.CancelFunc
	running sync.WaitGroup
}

// SubscribeInitialize creates the group, so that it gets every message from now on.
func (s *subscriber) SubscribeInitialize(topic string) error {
	inspector, err := taskqueue.NewInspector(s.client, topic)
	if err != nil {
		return err
	}
	_, err = inspector.CreateGroup(context.Background(), s.group, taskqueue.AllTasks)
	return err
}

// Subscribe delivers tasks as watermill messages. A message that is nacked is retried immediately until it is acked.
func (s *subscriber) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	out := make(chan *message.Message)
	consumer, err := taskqueue.NewConsumer(s.client, topic, func(ctx context.Context, task taskqueue.Task[envelope]) error {
		ctx, done := context.WithCancel(ctx)
		defer done()
		m := message.NewMessage(task.Payload.UUID, task.Payload.Payload)
		m.Metadata = task.Payload.Metadata
		m.SetContext(ctx)
		time.Sleep(s.delay)
		select {
		case out <- m:
		case <-ctx.Done():
			return ctx.Err()
		}
		select {
		case <-m.Acked():
			return nil
		case <-m.Nacked():
			return errors.New("refused")
		case <-ctx.Done():
			return ctx.Err()
		}
	}, taskqueue.WithGroup(s.group), taskqueue.WithGrace(0), taskqueue.WithConcurrency(100), taskqueue.WithBackoff(0, 0), taskqueue.WithMaxRetries(1_000_000))
	if err != nil {
		return nil, err
	}
	if err := s.SubscribeInitialize(topic); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	context.AfterFunc(s.closing, cancel)
	s.running.Go(func() {
		defer close(out)
		defer cancel()
		_ = consumer.Run(ctx)
	})
	return out, nil
}

func (s *subscriber) Close() error {
	s.close()
	s.running.Wait()
	return nil
}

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

// watermillSuite is what watermill asks of every message broker. The task queue stands for the broker.
var watermillSuite = suite{
	name: "watermill, message brokers",
	prepare: func(t *testing.T) (string, []foreignTest) {
		return adapted(t, "github.com/ThreeDotsLabs/watermill", "TestWatermill", "WATERMILL_TEST", brokerTests)
	},
	different: map[string]says{
		"NewSubscriberReceivesOldMessages": {page: "redlock/taskqueue/doc.go", words: "Finished tasks are deleted at once with one group"},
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

// TestWatermill is one test of the suite, which TestProveSuites starts.
func TestWatermill(t *testing.T) {
	test, asked := brokerTests[os.Getenv("WATERMILL_TEST")]
	if !asked {
		t.Skip("TestProveSuites runs this")
	}
	b := newBroker(t)
	switch os.Getenv("WATERMILL_TEST") {
	case "NoAck", "PublishSubscribeInOrder":
		b.inOrder = true
	case "Reconnect": // it compares what has arrived with a list to which its publishers still add
		b.late = 20 * time.Millisecond
	}
	all := tests.TestContext{TestID: tests.NewTestID(), Features: tests.Features{
		ConsumerGroups: true, Persistent: true, GuaranteedOrder: true, NewSubscriberReceivesOldMessages: true,
		// The server ends as if it had been killed, without an answer, and comes back.
		RestartServiceCommand: []string{"sh", "-c", "redis-cli -p " + b.port + " debug crash-and-recover 100 || true"},
	}}
	test(t, all, func(t *testing.T) (message.Publisher, message.Subscriber) { return b.open(t, taskqueue.DefaultGroup) })
}

// A broker is a Redis server with a queue for each topic.
type broker struct {
	client  *redis.Client
	port    string
	inOrder bool          // messages with the same payload
	late    time.Duration // how long each message takes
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

// A letter is a message as the payload of a task.
type letter struct {
	UUID     string
	Metadata message.Metadata
	Payload  message.Payload
}

type publisher broker

func (p publisher) Publish(topic string, messages ...*message.Message) error {
	producer, err := taskqueue.NewProducer[letter](p.client, topic)
	if err != nil {
		return err
	}
	letters := make([]letter, len(messages))
	for i, m := range messages {
		letters[i] = letter{m.UUID, m.Metadata, m.Payload}
		if p.inOrder {
			if _, err := producer.Publish(context.Background(), letters[i], taskqueue.OneAtATime(string(m.Payload))); err != nil {
				return err
			}
		}
	}
	if !p.inOrder {
		_, err = producer.PublishMany(context.Background(), letters)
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

// Subscribe passes tasks on as messages. A refused one is tried again at once, as often as it takes.
func (s *subscriber) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	out := make(chan *message.Message)
	consumer, err := taskqueue.NewConsumer(s.client, topic, func(ctx context.Context, task taskqueue.Task[letter]) error {
		ctx, done := context.WithCancel(ctx)
		defer done()
		m := message.NewMessage(task.Payload.UUID, task.Payload.Payload)
		m.Metadata = task.Payload.Metadata
		m.SetContext(ctx)
		time.Sleep(s.late)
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

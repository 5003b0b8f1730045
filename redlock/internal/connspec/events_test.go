package connspec

import (
	"context"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/conntest"
	"github.com/quorumlock/quorumlock/internal/sim/fakeredis"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// A world is a server with two clients: one on the kind of connection under test, and an undisturbed one.
type world struct {
	*testing.T
	server         *fakeredis.Server
	relay          *conntest.Relay
	relayed, other *redis.Client
}

func newWorld(t *testing.T, kind conntest.Kind, config fakeredis.Config) *world {
	w := &world{T: t, server: fakeredis.New(0, clock.Process(), config)}
	t.Cleanup(func() {
		testkit.Must(t, w.server.Close())
		time.Sleep(time.Minute) // go-redis retries its connections in the background
	})
	w.relay = kind.Start(t, w.server.Link(0).Dial)
	w.relayed, w.other = redis.NewClient(w.relay.Options()), redis.NewClient(w.server.Link(1).Options())
	t.Cleanup(func() { _, _ = w.relayed.Close(), w.other.Close() }) // an alert of TLS may find its connection closed
	return w
}

// A subject is a running cache or consumer.
type subject struct {
	// waitsWith is the command with which the subject waits on its own connection, in lower case.
	waitsWith string
	// wantWorking fails the test unless the subject soon hears of a change that another client makes.
	wantWorking func()
	// wait waits for something that never happens, until ctx is done.
	wait func(ctx context.Context)
	// stop closes the subject, and waits for its goroutines.
	stop func()
}

// events has what happens to a subject that has been working.
var events = map[string]func(*world, subject){
	"idle close": func(w *world, s subject) {
		w.relay.CloseConnections()
		s.wantWorking()
	},
	"restart": func(w *world, s subject) {
		w.server.Kill(false)
		time.Sleep(time.Second)
		w.server.Restart()
		s.wantWorking()
	},
	"silent drop": func(w *world, s subject) {
		w.relay.DropSilently(s.waitsWith)
		s.wantWorking()
	},
	"frozen server": func(w *world, s subject) {
		w.relay.Freeze()
		time.Sleep(20 * time.Second)
		w.relay.Thaw()
		s.wantWorking()
	},
	"canceled context": func(w *world, s subject) {
		ctx, cancel := context.WithCancel(w.Context())
		time.AfterFunc(3*time.Second, cancel)
		w.within(5*time.Second, "a wait that is canceled after 3 s", func() { s.wait(ctx) })
	},
	"Close": func(w *world, s subject) {
		w.relay.DropSilently(s.waitsWith)
		w.within(20*time.Second, "closing", s.stop)
	},
}

// within fails the test unless f takes less than limit.
func (w *world) within(limit time.Duration, what string, f func()) {
	defer time.AfterFunc(limit, w.relay.CloseConnections).Stop() // turns a hang into a failure
	began := time.Now()
	if f(); time.Since(began) >= limit {
		w.Errorf("%s took %v, want less than %v", what, time.Since(began), limit)
	}
}

// runTable runs each event on each kind of connection, with the subject that start returns.
func runTable(t *testing.T, start func(*testing.T, conntest.Kind) (*world, subject)) {
	for event, happen := range events {
		for _, kind := range conntest.Kinds() {
			if !kind.InMemory() {
				continue
			}
			kind.Run(t, event, func(t *testing.T) {
				w, s := start(t, kind)
				defer s.stop()
				defer w.relay.CloseConnections() // a failed test must not hang in stop
				s.wantWorking()
				time.Sleep(100 * time.Millisecond) // the subject is idle again
				happen(w, s)
			})
		}
	}
}

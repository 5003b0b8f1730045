package connspec

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/conntest"
	"github.com/quorumlock/quorumlock/internal/sim/fakeredis"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/redlocktest"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

func TestCache_StaysSubscribedOnEveryKindOfConnection(t *testing.T) {
	runTable(t, func(t *testing.T, kind conntest.Kind) (*world, subject) {
		w, locker, quiet := newWorld(t, kind, fakeredis.Config{}), redlocktest.New(t), stampede.WithLogger(slog.New(slog.DiscardHandler))
		reader, readerErr := stampede.New[int](w.relayed, locker.Locker, stampede.WithLocal(10, time.Hour), quiet)
		writer, writerErr := stampede.New[int](w.other, locker.Elsewhere(), quiet)
		testkit.Must(t, errors.Join(readerErr, writerErr))
		notLoaded := func(context.Context, *stampede.Load) (int, error) { return 0, errors.New("the loader was called") }
		version := 0
		return w, subject{
			waitsWith: "subscribe",
			// The reader uses its memory only while it is subscribed.
			wantWorking: func() {
				version++
				testkit.Must(t, writer.Put(t.Context(), "watched", version, time.Hour))
				testkit.EventuallySucceeds(t, "the reader has the new value in memory", func() error {
					time.Sleep(100 * time.Millisecond)
					before := w.relay.Requests("watched")
					entry, err := reader.GetOrLoad(t.Context(), "watched", notLoaded)
					if requests := w.relay.Requests("watched") - before; err != nil || entry.Value != version || requests > 0 {
						return errors.Join(fmt.Errorf("got version %d of %d with %d requests", entry.Value, version, requests), err)
					}
					return nil
				})
			},
			wait: func(ctx context.Context) {
				_, _, err := writer.Lock(t.Context(), "claimed", 0)
				testkit.Must(t, err)
				if _, err := reader.GetOrLoad(ctx, "claimed", notLoaded); !errors.Is(err, context.Canceled) {
					t.Errorf("GetOrLoad() = %v, want the error of its context", err)
				}
			},
			stop: func() { testkit.Must(t, errors.Join(reader.Close(), writer.Close())) },
		}
	})
}

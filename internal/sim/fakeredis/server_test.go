package fakeredis_test

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/sim/fakeredis"
	"github.com/quorumlock/quorumlock/internal/sim/network"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

func TestKill_DropsConnectionsAndScripts(t *testing.T) {
	for name, keep := range map[string]bool{"keeping its data": true, "losing its data": false} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, s *fakeredis.Server, l *fakeredis.Link) {
				c := dial(t, l)
				c.want(t, "+OK", "SET", "key", "value", "PX", "60000")
				c.want(t, "+OK", "SET", "short", "value", "PX", "500")
				sum := c.do(t, "SCRIPT", "LOAD", scripts(t)["batch"]).text
				s.Kill(keep)
				s.Kill(true)
				wantReset(t, c)
				if _, err := l.Dial(t.Context()); !errors.Is(err, syscall.ECONNREFUSED) {
					t.Errorf("dial to a dead server: %v", err)
				}
				pass(time.Second)
				s.Restart()
				c = dial(t, l)
				wantValue(t, s, "key", map[bool]string{true: "value"}[keep])
				c.want(t, "_2", "GET", "short")
				c.want(t, "-NOSCRIPT No matching script. Please use EVAL.", "EVALSHA", sum, "0")
				if killed, refused := l.CountIn(0, network.Killed), l.CountIn(0, faultproxy.Refused); killed != 1 || refused != 1 {
					t.Errorf("%d connections were killed, and %d dials refused, want 1 and 1", killed, refused)
				}
			})
		})
	}
}

// Replies that the server sent before it was killed still arrive. Requests that it had not processed are never executed.
func TestKill_LosesPendingRequestsButNotSentReplies(t *testing.T) {
	inBubble(t, func(t *testing.T, s *fakeredis.Server, l *fakeredis.Link) {
		l.Delay(faultproxy.ToClient, 100*time.Millisecond, 0)
		c, unread := dial(t, l), dial(t, l)
		c.send(t, []string{"PING"})
		pass(moment)
		s.Pause()
		unread.send(t, []string{"SET", "key", "value"})
		pass(moment)
		s.Kill(true)
		s.Restart()
		if v, err := c.read(); err != nil || v.text != "PONG" {
			t.Errorf("the reply on its way = %v, %v", v, err)
		}
		wantReset(t, c)
		wantReset(t, unread)
		pass(time.Second)
		wantValue(t, s, "key", "")
	})
}

func TestPause_DelaysCommandsUntilResume(t *testing.T) {
	inBubble(t, func(t *testing.T, s *fakeredis.Server, l *fakeredis.Link) {
		gone, there := dial(t, l), dial(t, l)
		s.Pause()
		s.Pause()
		gone.send(t, []string{"SET", "gone", "value"})
		testkit.Must(t, gone.Close())
		there.send(t, []string{"SET", "there", "value"})
		fresh := dial(t, s.Link(1)) // the kernel accepts the connection
		fresh.send(t, []string{"PING"})
		pass(time.Minute)
		wantValue(t, s, "gone", "")
		began := time.Now()
		time.AfterFunc(time.Second, s.Resume)
		if v, err := there.read(); err != nil || v.text != "OK" || time.Since(began) < time.Second {
			t.Errorf("reply = %v, %v after %v", v, err, time.Since(began))
		}
		if v, err := fresh.read(); err != nil || v.text != "PONG" {
			t.Errorf("reply = %v, %v", v, err)
		}
		pass(moment)
		wantValue(t, s, "gone", "value")
		wantValue(t, s, "there", "value")
	})
}

func TestClose_DiscardsCommandsOfPausedServer(t *testing.T) {
	inBubble(t, func(t *testing.T, s *fakeredis.Server, l *fakeredis.Link) {
		c := dial(t, l)
		s.Pause()
		c.send(t, []string{"SET", "key", "value"})
		pass(moment)
		testkit.Must(t, s.Close())
		wantReset(t, c)
		if _, err := l.Dial(t.Context()); !errors.Is(err, net.ErrClosed) {
			t.Errorf("dial to a closed server: %v", err)
		}
		wantValue(t, s, "key", "")
	})
}

// Close unblocks dials and reads that are waiting on a held link.
func TestClose_UnblocksDialsAndReads(t *testing.T) {
	inBubble(t, func(t *testing.T, s *fakeredis.Server, l *fakeredis.Link) {
		c := dial(t, l)
		l.Hold(faultproxy.Both)
		errs := make(chan error)
		go func() {
			_, err := l.Dial(context.Background())
			errs <- err
		}()
		go func() {
			_, err := c.Read(make([]byte, 1))
			errs <- err
		}()
		pass(time.Second)
		testkit.Must(t, s.Close())
		for range 2 {
			if err := <-errs; !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("waiting ended with %v", err)
			}
		}
	})
}

// A key's expiry is stored as an absolute time on the server's wall clock, so stepping that clock changes the remaining TTL.
func TestStepClock_ChangesRemainingTTL(t *testing.T) {
	tests := map[string]struct {
		step time.Duration
		left time.Duration // remaining TTL of a key with a TTL of 10s after 4s
	}{
		"forward":                 {2 * time.Second, 4 * time.Second},
		"forward past the expiry": {7 * time.Second, 0},
		"back":                    {-8 * time.Second, 14 * time.Second},
		"no step":                 {0, 6 * time.Second},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, s *fakeredis.Server, _ *fakeredis.Link) {
				s.Put("key", "value", 10*time.Second)
				s.Put("over", "value", time.Second)
				pass(4 * time.Second)
				before := s.Time()
				s.StepClock(tc.step)
				if moved := s.Time() - before; moved != tc.step {
					t.Errorf("the clock moved by %v", moved)
				}
				wantKeys(t, s, tc.left)
			})
		})
	}
}

// wantKeys requires exactly one key with the remaining TTL left, to the millisecond, or no key if left is 0.
func wantKeys(t *testing.T, s *fakeredis.Server, left time.Duration) {
	t.Helper()
	keys := s.Keys()
	if left == 0 {
		if len(keys) > 0 {
			t.Errorf("the server has %v, want nothing", keys)
		}
		return
	}
	if len(keys) != 1 || keys[0].Remaining < left-time.Millisecond || keys[0].Remaining > left {
		t.Errorf("the server has %v, want one key for %v", keys, left)
	}
}

func TestSetClockRate_SpeedsUpExpiry(t *testing.T) {
	inBubble(t, func(t *testing.T, s *fakeredis.Server, _ *fakeredis.Link) {
		s.SetClockRate(1.5)
		s.Put("key", "value", 9*time.Second)
		pass(4 * time.Second)
		wantKeys(t, s, 3*time.Second)
		pass(2*time.Second + moment)
		wantKeys(t, s, 0)
	})
}

// A key exists until the end of its last millisecond.
func TestExpiry_KeyExistsUntilEndOfItsLastMillisecond(t *testing.T) {
	inBubble(t, func(t *testing.T, s *fakeredis.Server, _ *fakeredis.Link) {
		pass(time.Millisecond - s.Time()%time.Millisecond)
		s.Put("key", "value", 50*time.Millisecond)
		pass(51*time.Millisecond - 1)
		wantKeys(t, s, 1) // less than a millisecond
		pass(1)
		wantKeys(t, s, 0)
	})
}

func TestPutSpoilAndWipe_ChangeKeysWithoutClient(t *testing.T) {
	inBubble(t, func(t *testing.T, s *fakeredis.Server, l *fakeredis.Link) {
		s.Put("b", "text", 0)
		s.Put("a", "short", time.Second)
		s.Spoil("c")
		c := dial(t, l)
		c.want(t, `$"text"`, "GET", "b")
		c.want(t, "-WRONGTYPE Operation against a key holding the wrong kind of value", "GET", "c")
		want := []fakeredis.Held{{Key: "a", Value: "short"}, {Key: "b", Value: "text", Remaining: -1}, {Key: "c", Remaining: -1}}
		got := s.Keys()
		if len(got) == 3 && got[0].Remaining > 0 {
			got[0].Remaining = 0
		}
		if !slices.Equal(got, want) {
			t.Errorf("keys = %v, want %v", got, want)
		}
		s.Wipe()
		wantKeys(t, s, 0)
	})
}

// After a reply is dropped, no later reply arrives on the same connection.
func TestDropReply_ExecutesCommandButSendsNoMoreRepliesOnConnection(t *testing.T) {
	inBubble(t, func(t *testing.T, s *fakeredis.Server, l *fakeredis.Link) {
		drop := true
		l.DropReply = func(command []string) bool { return drop && command[0] == "SET" }
		c := dial(t, l)
		c.send(t, []string{"PING"}, []string{"SET", "key", "value"}, []string{"PING", "more"})
		if v, err := c.read(); err != nil || v.text != "PONG" {
			t.Errorf("the reply before = %v, %v", v, err)
		}
		if v, err := c.read(); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("the dropped reply = %v, %v", v, err)
		}
		wantValue(t, s, "key", "value")
		drop = false
		dial(t, l).want(t, "+OK", "SET", "key", "again")
		if got := l.CountIn(0, faultproxy.ReplyDropped); got != 1 {
			t.Errorf("%d replies were dropped, want 1", got)
		}
	})
}

// The client library notices that an idle connection is broken before it uses it.
func TestIdleConnection_ClientDetectsBreak(t *testing.T) {
	inBubble(t, func(t *testing.T, s *fakeredis.Server, l *fakeredis.Link) {
		opts := l.Options()
		opts.MaxRetries = -1
		client := redis.NewClient(opts)
		defer settle()
		defer client.Close()
		for _, disturb := range []func(){
			func() { s.Kill(true); s.Restart() },
			func() { l.Reset() },
			func() { s.Pause(); s.Resume() },
		} {
			testkit.Must(t, client.Set(t.Context(), "key", "value", 0).Err())
			disturb()
			pass(moment)
			testkit.Must(t, client.Get(t.Context(), "key").Err())
		}
	})
}

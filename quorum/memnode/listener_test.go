package memnode_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

// A recorder records the announcements about the bench's key, with their times.
type recorder struct {
	*bench
	heard []string
	stop  func()
}

func (b *bench) listen() *recorder {
	e := &recorder{bench: b}
	e.stop = b.Announcements("k", "", func(a quorum.Announcement) {
		text := a.Kind.String()
		if a.Waiter != "" {
			text += " " + a.Waiter
		}
		e.heard = append(e.heard, fmt.Sprintf("%v: %s", b.clk.Now().Sub(b.start), text))
	})
	return e
}

func (e *recorder) wants(want ...string) {
	e.Helper()
	synctest.Wait()
	if !slices.Equal(e.heard, want) {
		e.Errorf("heard %q, want %q", e.heard, want)
	}
}

// addWaiter stores the key as held, and adds a waiter for it.
func (b *bench) addWaiter(id string) {
	b.Helper()
	b.Put("k", "mine", time.Hour)
	rival := op(quorum.Acquire)
	rival.Value, rival.Waiter = "theirs", &quorum.Waiter{ID: id}
	b.want(quorum.Other, rival)
}

// free returns a release that is announced to listeners.
func free() quorum.Op {
	o := op(quorum.Release)
	o.TTL, o.Announce = 0, true
	return o
}

func TestAnnouncements_AreDelayedLikeRequestsAndReplies(t *testing.T) {
	onBench(t, func(b *bench) {
		b.addWaiter("w")
		b.Delay(100*time.Millisecond, 200*time.Millisecond)
		e := b.listen()
		b.wait(250 * time.Millisecond)
		e.wants()
		b.want(quorum.Mine, free())
		e.wants("300ms: listening", "550ms: freed w")
	})
}

func TestAnnouncements_ResumeAfterEachOutage(t *testing.T) {
	type test struct{ begin, end func(b *bench) }
	onBenches(t, map[string]test{
		"cut off": {func(b *bench) { b.Cut() }, func(b *bench) { b.Restore() }},
		"killed":  {func(b *bench) { b.Kill(true) }, func(b *bench) { b.Restart() }},
		"refused": {func(b *bench) { b.Refuse(errors.New("no")) }, func(b *bench) { b.Refuse(nil) }},
		"both": {
			func(b *bench) { b.Cut(); b.Kill(true) },
			func(b *bench) { b.Restore(); b.wait(time.Second); b.Restart() },
		},
		"cut off, then killed on reconnecting": {
			func(b *bench) { b.Cut() },
			func(b *bench) { b.Restore(); b.Kill(true); b.Restart(); b.wait(time.Second) },
		},
	}, func(b *bench, broken test) {
		e := b.listen()
		e.wants("0s: listening")
		broken.begin(b)
		late := b.listen()
		b.wait(time.Second)
		late.wants()
		broken.end(b)
		e.heard = e.heard[1:]
		for _, l := range []*recorder{e, late} {
			if n := len(l.heard); n == 0 || n > 2 {
				b.Errorf("after the outage, the listener received %q, want listening once or twice", l.heard)
			}
			l.heard = nil
		}
		b.addWaiter("w")
		b.want(quorum.Mine, free())
		now := b.clk.Now().Sub(b.start)
		e.wants(fmt.Sprintf("%v: freed w", now))
		late.wants(fmt.Sprintf("%v: freed w", now))
	})
}

func TestCut_LosesInFlightAnnouncements(t *testing.T) {
	onBench(t, func(b *bench) {
		e := b.listen()
		b.addWaiter("w")
		b.Delay(0, giveUp/2)
		go func() { b.wait(giveUp / 4); b.Cut(); b.Restore() }()
		b.wantLostOrMine(free())
		b.wait(giveUp)
		e.wants("0s: listening", "750ms: listening")
	})
}

// wantLostOrMine sends an operation that must succeed unless its reply is lost.
func (b *bench) wantLostOrMine(o quorum.Op) {
	b.Helper()
	if v := b.ask(o).Verdict; v != quorum.Failed && v != quorum.Mine {
		b.Errorf("%v = %v, want failed or mine", o.Kind, v)
	}
}

func TestPause_DefersAnnouncementsUntilResume(t *testing.T) {
	onBench(t, func(b *bench) {
		e := b.listen()
		b.addWaiter("w")
		b.Pause()
		b.wantLost(free())
		late := b.listen()
		b.wait(time.Second)
		e.wants("0s: listening")
		late.wants()
		b.Resume()
		e.wants("0s: listening", "2s: freed w")
		late.wants("2s: listening", "2s: freed w")
	})
}

func TestAnnouncements_SubscriptionDuringPauseStartsAfterRestart(t *testing.T) {
	onBench(t, func(b *bench) {
		b.Pause()
		e := b.listen()
		b.Kill(true)
		b.wait(time.Second)
		e.wants()
		b.Restart()
		e.wants("1s: listening")
	})
}

func TestLoseAnnouncements_DropsMessagesButDequeuesWaiter(t *testing.T) {
	onBench(t, func(b *bench) {
		b.LoseAnnouncements(true)
		e := b.listen()
		b.addWaiter("w")
		if !b.want(quorum.Mine, free()).Waiting {
			b.Error("Waiting = false, want true: the release has picked a waiter")
		}
		e.wants("0s: listening")
		b.LoseAnnouncements(false)
		b.addWaiter("v")
		b.want(quorum.Mine, free())
		e.wants("0s: listening", "0s: freed v")
	})
}

func TestAnnouncements_CallbackCanCallNodeWithoutDeadlock(t *testing.T) {
	onBench(t, func(b *bench) {
		var answers []quorum.Verdict
		stop := b.Announcements("k", "", func(a quorum.Announcement) {
			if a.Kind == quorum.Freed {
				next := op(quorum.Acquire)
				next.Value, next.Waiter, next.Announce = "theirs", &quorum.Waiter{ID: a.Waiter}, true
				answers = append(answers, b.ask(next).Verdict)
			}
		})
		defer stop()
		b.addWaiter("w")
		b.addWaiter("v")
		b.want(quorum.Mine, free())
		if want := []quorum.Verdict{quorum.Mine}; !slices.Equal(answers, want) {
			b.Errorf("verdicts = %v, want %v", answers, want)
		}
		b.wantValues("k=theirs")
	})
}

func TestWaiters_LastUntilWaiterTTLOrDataLoss(t *testing.T) {
	for name, tc := range map[string]struct {
		happens func(b *bench)
		want    bool
	}{
		"a restart with memory":              {func(b *bench) { b.Kill(true); b.Restart() }, true},
		"a restart without memory":           {func(b *bench) { b.Kill(false); b.Restart() }, false},
		"a flush":                            {func(b *bench) { b.Wipe() }, false},
		"just under WaiterTTL":               {func(b *bench) { b.wait(quorum.WaiterTTL - 1) }, true},
		"WaiterTTL":                          {func(b *bench) { b.wait(quorum.WaiterTTL) }, false},
		"a clock step of WaiterTTL":          {func(b *bench) { b.StepClock(quorum.WaiterTTL) }, false},
		"a clock step of WaiterTTL and back": {func(b *bench) { b.StepClock(quorum.WaiterTTL); b.StepClock(-quorum.WaiterTTL) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			onBench(t, func(b *bench) {
				b.addWaiter("w")
				tc.happens(b)
				b.Put("k", "mine", time.Hour)
				if got := b.want(quorum.Mine, free()).Waiting; got != tc.want {
					b.Errorf("Waiting = %t, want %t", got, tc.want)
				}
			})
		})
	}
}

// The wait queues of keys that are never released must not accumulate.
func TestWaiters_AreSweptAfterExpiry(t *testing.T) {
	onBench(t, func(b *bench) {
		for i := range 10_000 {
			o := quorum.Op{Kind: quorum.Acquire, Key: fmt.Sprint(i), Value: "v", TTL: time.Second, Waiter: &quorum.Waiter{ID: "w"}}
			b.Put(o.Key, "other", time.Millisecond)
			b.want(quorum.Other, o)
			if i%100 == 0 {
				b.wait(quorum.WaiterTTL)
			}
		}
		if got := b.Noted(); got > 500 {
			b.Errorf("%d keys are waited for, of which at most 100 are alive", got)
		}
	})
}

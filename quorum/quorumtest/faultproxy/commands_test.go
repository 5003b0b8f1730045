package faultproxy_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
)

func TestDropReply_ServerStillExecutesCommand(t *testing.T) {
	t.Parallel()
	t.Run("then the connection is reset", func(t *testing.T) {
		e, p := setup(t)
		p.DropReply(1, faultproxy.Containing("lose"), faultproxy.ThenReset)
		c := dial(t, p)
		c.echoes("1", "2")
		c.send("lose me")
		c.wantReset()
		wantExecuted(t, e, "1", "2", "lose me")
	})
	t.Run("then the connection is silent", func(t *testing.T) {
		e, p := setup(t)
		p.DropReply(1, faultproxy.Containing("lose"), faultproxy.ThenSilence)
		c := dial(t, p)
		c.send("lose me", "1")
		wantExecuted(t, e, "lose me", "1")
		wantFired(t, p, faultproxy.ReplyDropped)
		c.wantSilence()
	})
	t.Run("and replies to earlier commands still arrive", func(t *testing.T) {
		e, p := setup(t)
		p.Delay(faultproxy.ToServer, glimpse, 0) // so that all three commands are in flight when the proxy sees the last
		p.DropReply(1, faultproxy.Containing("lose"), faultproxy.ThenSilence)
		c := dial(t, p)
		c.send("1", "2", "lose me")
		c.want("1", "2")
		c.wantSilence()
		wantExecuted(t, e, "1", "2", "lose me")
	})
}

func TestDropReply_DropsRequestedNumberOfReplies(t *testing.T) {
	t.Parallel()
	_, p := setup(t)
	p.DropReply(2, faultproxy.Named("echo"), faultproxy.ThenReset)
	for range 2 {
		c := dial(t, p)
		c.send("lost")
		c.wantReset()
	}
	c := dial(t, p)
	c.echoes("kept")
	if got := p.Count(faultproxy.ReplyDropped); got != 2 {
		t.Errorf("dropped %d replies, want 2", got)
	}
}

func TestNilMatch_SelectsEveryCommand(t *testing.T) {
	t.Parallel()
	_, p := setup(t)
	p.HoldCommand(1, nil, time.Millisecond)
	p.DropReply(1, nil, faultproxy.ThenReset)
	c := dial(t, p)
	c.send("any")
	c.wantReset()
	wantFired(t, p, faultproxy.CommandHeld)
}

func TestHoldCommand_DeliversAfterClientHasClosed(t *testing.T) {
	t.Parallel()
	e, p := setup(t)
	held := p.HoldCommand(1, faultproxy.Containing("late"), 0)
	first := dial(t, p)
	first.send("early", "late", "behind it")
	first.want("early")
	<-held.Caught()
	first.Close()

	second := dial(t, p)
	second.echoes("overtakes", "also late, but one was asked for")

	held.Release()
	wantExecuted(t, e, "early", "overtakes", "also late, but one was asked for", "late", "behind it")
	if got := p.Count(faultproxy.CommandHeld); got != 1 {
		t.Errorf("held %d commands, want 1", got)
	}
}

func TestHoldCommand_DeliversWhenDurationElapses(t *testing.T) {
	t.Parallel()
	_, p := setup(t)
	p.HoldCommand(1, faultproxy.Named("ECHO"), 50*time.Millisecond)
	c := dial(t, p)
	start := time.Now()
	c.echoes("1")
	if took := time.Since(start); took < 50*time.Millisecond {
		t.Errorf("the reply took %v, want the hold's 50ms", took)
	}
}

func TestHeal_ReleasesHeldCommandsAndClearsFaults(t *testing.T) {
	t.Parallel()
	e, p := setup(t)
	held := p.HoldCommand(1, faultproxy.Containing("1"), 0)
	p.DropReply(1, faultproxy.Containing("2"), faultproxy.ThenReset)
	p.HoldCommand(1, faultproxy.Containing("3"), 0)
	p.Hold(faultproxy.ToClient)
	p.Refuse(true)
	p.Refuse(false)
	c := dial(t, p)
	c.send("1")
	<-held.Caught()
	p.Heal()
	c.want("1")
	c.echoes("2", "3")
	wantExecuted(t, e, "1", "2", "3")
}

func TestHoldCommand_HoldsNothingIfReleasedBeforeCommandArrives(t *testing.T) {
	t.Parallel()
	_, p := setup(t)
	p.HoldCommand(1, faultproxy.Containing(""), 0).Release()
	c := dial(t, p)
	c.echoes("1")
	if got := p.Count(faultproxy.CommandHeld); got != 0 {
		t.Errorf("held %d commands, want none", got)
	}
}

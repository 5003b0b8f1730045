package gateway_test

import (
	"errors"
	"testing"
)

// holder returns a connection that has acquired the lock "job" as owner "one" with RENEW.
func (s *testGateway) holder(ttl string) *rawConn {
	s.Helper()
	l := s.dial()
	l.send("LOCK.ACQUIRE job one " + ttl + " RENEW\r\n")
	if got := l.read(); got != ":1" {
		s.Fatalf("LOCK.ACQUIRE with RENEW: got %q, want :1", got)
	}
	return l
}

// A client that acquired a lock with RENEW assumes that it holds the lock for as long as its connection is open. Whatever
// causes the loss of the lease, the gateway must therefore close the connection.
func TestRenew_ClosesConnectionForEveryCauseOfLoss(t *testing.T) {
	type scenario struct {
		*fleet
		own, other *testGateway // the holder is connected to own
	}
	forget := func(p scenario) { // simulates a forced release or a flushed server
		for _, node := range p.nodes {
			node.Drop("job")
		}
	}
	tests := map[string]func(p scenario){
		"somebody releases it through the same gateway": func(p scenario) { p.own.dial().want("LOCK.RELEASE job one", ":1") },
		"somebody releases it through another gateway":  func(p scenario) { p.other.dial().want("LOCK.RELEASE job one", ":1") },
		"its owner acquires it again through another connection": func(p scenario) {
			p.own.dial().want("LOCK.ACQUIRE job one 60000", ":1")
		},
		"its owner acquires it again, with RENEW": func(p scenario) {
			p.own.dial().want("LOCK.ACQUIRE job one 60000 RENEW", ":1")
		},
		"its owner acquires it again through another gateway": func(p scenario) {
			p.other.dial().want("LOCK.ACQUIRE job one 60000", ":1")
		},
		"it is released by force": forget,
		"somebody else gets it, because the nodes have forgotten it": func(p scenario) {
			forget(p)
			p.own.dial().want("LOCK.ACQUIRE job two 60000", ":1")
		},
		"an extension finds that it has expired": func(p scenario) {
			forget(p)
			p.own.dial().want("LOCK.EXTEND job one 2000", ":0")
		},
		"the nodes no longer answer": func(p scenario) {
			for _, node := range p.nodes {
				node.Refuse(errors.New("out of order"))
			}
		},
		"the gateway shuts down": func(p scenario) {
			if err := p.own.Shutdown(p.Context()); err != nil {
				p.Error(err)
			}
		},
		"the gateway is closed": func(p scenario) {
			if err := p.own.Gateway.Close(); err != nil {
				p.Error(err)
			}
		},
	}
	for name, end := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inVirtualTime(t, func(t *testing.T, f *fleet) {
				p := scenario{fleet: f, own: f.gateway(), other: f.gateway()}
				holder := p.own.holder("2000")
				end(p)
				if got := holder.read(); got != "closed" {
					t.Errorf("the holder reads %q, want the end of its connection", got)
				}
			})
		})
	}
}

// The gateway closes a RENEW connection to tell the holder that its lease is gone. If the holder itself releases or replaces
// the lease, the holder already knows, so the connection must stay open. The holder's other commands must not close it
// either.
func TestRenew_HoldersOwnCommandsKeepConnectionOpen(t *testing.T) {
	t.Parallel()
	tests := map[string][][2]string{ // commands of the holder and their replies
		"it releases its lock": {{"LOCK.RELEASE job one", ":1"}},
		"it releases its lock, and acquires it again": {
			{"LOCK.RELEASE job one", ":1"}, {"LOCK.ACQUIRE job one 30000 RENEW", ":1"}, {"LOCK.RELEASE job one", ":1"},
		},
		"it acquires its lock again":         {{"LOCK.ACQUIRE job one 60000 RENEW", ":1"}},
		"it extends its lock":                {{"LOCK.EXTEND job one 60000", ":1"}},
		"it sends commands as another owner": {{"LOCK.RELEASE job two", ":0"}, {"LOCK.ACQUIRE job two 1000", ":0"}},
		"it sends RESET":                     {{"RESET", "+RESET"}},
	}
	for name, steps := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newFleet(t).gateway()
			holder := s.holder("60000")
			for _, step := range steps {
				holder.want(step[0], step[1])
			}
			want(t, s.client(), "PING", "PONG")
			holder.want("PING", "+PONG")
		})
	}
}

// A client holds a lock with RENEW. On the same connection, it sends a release and an acquire under another owner name, and
// both fail. The lease must stay tied to the connection: when another client releases the lease, the gateway must still
// close the connection.
func TestRenew_LeaseLossStillClosesConnectionAfterHoldersFailedCommands(t *testing.T) {
	t.Parallel()
	s := newFleet(t).gateway()
	holder := s.holder("60000")
	for _, command := range []string{"LOCK.RELEASE job two", "LOCK.ACQUIRE job two 1000"} {
		holder.want(command, ":0")
	}
	want(t, s.client(), "LOCK.RELEASE job one", "1")
	if got := holder.read(); got != "closed" {
		t.Errorf("the holder reads %q, want the end of its connection", got)
	}
}

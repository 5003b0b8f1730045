package gateway_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// An owner holds at most one permit of a semaphore, whichever gateways it uses.
func TestPermits_OwnerHoldsOnePermitAcrossGateways(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	a, b := f.gateway().client(), f.gateway().client()
	runSteps(t, []step{
		{a, "LOCK.ACQUIRE pool one 30000 PERMITS 2", "1"},
		{b, "LOCK.ACQUIRE pool two 30000 PERMITS 2", "1"},
		{a, "LOCK.ACQUIRE pool three 30000 PERMITS 2", "0"},
		{b, "LOCK.ACQUIRE pool three 30000 PERMITS 2 WAIT 10 TOKEN SLOT", "[0 <nil> <nil>]"},
		{a, "LOCK.ACQUIRE pool one 30000 PERMITS 2", "1"}, // acquiring again takes no second permit
		{b, "LOCK.ACQUIRE pool one 30000 PERMITS 2", "1"}, // nor does acquiring through another gateway
		{b, "LOCK.EXTEND pool one 30000 PERMITS 2", "1"},
		{a, "LOCK.EXTEND pool two 30000 PERMITS 2", "1"},
		{a, "LOCK.EXTEND pool three 30000 PERMITS 2", "0"},
		{a, "LOCK.TOKEN pool three PERMITS 2", "nil"},
		{a, "LOCK.RELEASE pool three PERMITS 2", "0"},
		{a, "LOCK.RELEASE pool one PERMITS 2", "1"},
		{b, "LOCK.RELEASE pool one PERMITS 2", "0"},
		{b, "LOCK.ACQUIRE pool three 30000 PERMITS 2", "1"},
		{a, "LOCK.RELEASE pool two PERMITS 2", "1"},
		{a, "LOCK.RELEASE pool three PERMITS 2", "1"},
		{a, "LOCK.ACQUIRE pool four 30000", "1"}, // an ordinary lock occupies permit 0
		{b, "LOCK.ACQUIRE pool five 30000 PERMITS 2 SLOT", "[1 1]"},
		{b, "LOCK.ACQUIRE pool five 30000 SLOT PERMITS 2", "[1 1]"},
	})
	all, err := a.Do(t.Context(), "LOCK.STATUS", "pool", "PERMITS", 3).Slice()
	if err != nil || len(all) != 3 {
		t.Errorf("LOCK.STATUS = %v, %v, want three permits", all, err)
	}
	for _, command := range []string{
		"LOCK.ACQUIRE pool one 30000 PERMITS 0", "LOCK.EXTEND pool one 30000 PERMITS 1025", "LOCK.RELEASE pool one PERMITS x",
		"LOCK.TOKEN pool one PERMITS", "LOCK.STATUS pool PERMITS -1", "LOCK.RELEASE pool one PERMIT 2",
	} {
		if got := do(a, command); !strings.HasPrefix(got, "ERR ") {
			t.Errorf("%s: got %q, want an error", command, got)
		}
	}
}

// A command with PERMITS looks up every permit. The gateway limits these lookups across all clients, so that the nodes have
// capacity left for other commands.
func TestSemaphoreCommands_LimitConcurrentRequestsToNodes(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, f *fleet) {
		for _, node := range f.nodes {
			node.Delay(time.Millisecond, 0)
		}
		g := new(gate)
		s := f.gatewayBehind(g)
		for i := range 8 {
			s.dial().send([]string{"LOCK.STATUS pool PERMITS 80\r\n", "LOCK.RELEASE pool one PERMITS 80\r\n"}[i%2])
		}
		// Count the requests only while every goroutine is blocked. At other moments the count can be too high: a lookup
		// ends once it has enough replies, so the next lookup can start before the remaining replies have been delivered.
		var most int64
		for range 1000 {
			synctest.Wait()
			most = max(most, g.asking.Load())
			time.Sleep(time.Millisecond)
		}
		if n := most / int64(len(f.nodes)); n < 2 || n > 20 { // the limit of 16, plus the gateway's background requests
			t.Errorf("each node had %d requests in flight, want about 16", n)
		}
	})
}

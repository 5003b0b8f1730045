package gateway_test

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// Another gateway has granted the locks. The new one has not measured any latency when two of five nodes freeze.
func TestFrozenMinority_DelaysNoCommandOfNewGateway(t *testing.T) {
	const limit = 200 * time.Millisecond // less than MaxFindTime, and than any node timeout here
	tests := map[string]string{
		"GET job":                          "one",
		"EXISTS job":                       ":1",
		"EXISTS free":                      ":0",
		"PTTL job":                         ":",
		"WATCH job":                        "+OK",
		"DEL job":                          ":1",
		"DEL free":                         ":0",
		"DEL a b c d e job":                ":1",
		"DELEX job IFEQ one":               ":1",
		"DELEX job IFEQ two":               ":0",
		"SET job two XX PX 20000":          "+OK",
		"SET job two NX PX 20000":          "nil",
		"SET free two NX PX 20000":         "+OK",
		"LOCK.ACQUIRE job one 20000":       ":1",
		"LOCK.ACQUIRE job two 20000":       ":0",
		"LOCK.ACQUIRE free two 20000":      ":1",
		"LOCK.EXTEND job one 20000":        ":1",
		"LOCK.RELEASE job one":             ":1",
		"LOCK.RELEASE job two":             ":0",
		"LOCK.TOKEN job one":               ":",
		"LOCK.STATUS job":                  "one",
		"LOCK.ACQUIRE p a 20000 SHARED":    ":1",
		"LOCK.ACQUIRE p a 20000 PERMITS 3": ":1",
		"LOCK.RELEASE p a PERMITS 3":       ":0",
	}
	for command, reply := range tests {
		t.Run(command, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, f *fleet) {
				a := f.gateway()
				a.dialDatabase1().want("SET job one NX PX 20000", "+OK")
				synctest.Wait()
				f.nodes[0].Pause()
				f.nodes[3].Pause()
				b := f.gateway()
				start := time.Now()
				got := b.dialDatabase1().ask(b, command)
				if took := time.Since(start); took > limit || strings.HasPrefix(got, "-") || !strings.Contains(got, reply) {
					t.Errorf("got %q after %v, want a reply with %q within %v", got, took, reply, limit)
				}
			})
		})
	}
}

func TestFrozenMinority_LeavesGatewayReady(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, f *fleet) {
		f.nodes[0].Pause()
		f.nodes[3].Pause()
		s := f.gateway()
		// /renewz checks the lock nodes as /readyz does, but needs no data server.
		for _, limit := range []time.Duration{600 * time.Millisecond, 50 * time.Millisecond} {
			start := time.Now()
			if code, text := s.page("/renewz"); code != http.StatusOK || time.Since(start) > limit {
				t.Errorf("/renewz = %d %s after %v, want 200 within %v", code, text, time.Since(start), limit)
			}
		}
	})
}

package campaign

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// runEnd ends a run after 100 s.
var runEnd = experiment.History{{At: 100 * time.Second, Kind: experiment.Ended}}

// The client c1 is killed at 7 s, and the fault ends at once.
func TestExternalPrograms_EachLockMustRecover(t *testing.T) {
	const before = "c2 report 1 2 released, c1 report 6 7 killed, c2 job 1 2 released, c3 job 3 4 released, c4 once 1 2 released"
	grants := func(n int) (leases string) {
		for i := range n {
			leases += fmt.Sprintf(", c%d invoice:42 %d %d.9 released", 2+i%2, 10+i, 10+i)
		}
		return leases
	}
	regular := ", c2 invoice:42 0 0.5 released" // and the program's lock "job" has most of the grants before the kill
	for i := range 8 {
		regular += fmt.Sprintf(", c%d job 5.%d 5.%d5 released", 2+i%2, i, i)
	}
	for name, tc := range map[string]struct {
		after string
		key   experiment.History
		want  string
	}{
		"all locks recover":                    {after: grants(30) + ", c2 report 50 51 released"},
		"a key that is in use":                 {after: ", c2 report 50 51 released", key: keyFound(101, "report", time.Minute)},
		"too few grants to tell":               {after: grants(passedOver - 1)},
		"a key from before the end":            {after: grants(2), key: keyFound(5, "report", time.Minute)},
		"a marker that one client has set":     {after: grants(2), key: keyFound(101, "once", -1)},
		"a job that outlasts the TTL":          {after: ", c2 invoice:42 6 10 released"},
		"a name that the program has replaced": {after: regular + grants(40) + ", c2 report 50 51 released, c2 new 60 61 released"},

		"a name in regular use":      {after: regular + grants(40) + ", c2 report 50 51 released", want: `stuck: "job"`},
		"a lock that is passed over": {after: grants(passedOver), want: `not every lock was granted again after the last fault; stuck: "report"`},
		"a key without a TTL":        {after: grants(2), key: keyFound(101, "report", -1), want: `stuck: "report" (the key "lock:report" on n1 had no TTL)`},
		"a name of the program":      {after: grants(2), key: keyFound(101, "job", time.Hour), want: `stuck: "job" (the key "lock:job" on n1 had a TTL of 1h0m0s)`},
		"no grant at all":            {want: "no client got a lock after the last fault"},
		"a job from before the kill": {after: ", c2 invoice:42 6 8 released", want: "no client got a lock after the last fault"},
	} {
		run := programRun(t, "kill-client", before+tc.after, fault(experiment.KillClient, "c1", 7, 7), runEnd, tc.key)
		if run.Failed() || !strings.HasSuffix(run.Doubt, tc.want) || strings.Contains(run.Doubt, "after the last fault") != (tc.want != "") {
			t.Errorf("%s: the doubt is %q, want %q", name, run.Doubt, tc.want)
		}
	}
}

// A program that gets no lock after a fault does not pass. If the cause is its MaxTTL, it is told what to set.
func TestExternalPrograms_MustRecoverToPass(t *testing.T) {
	for _, kind := range []experiment.FaultKind{experiment.Wipe, experiment.SplitBrain} {
		for _, maxTTL := range []time.Duration{ttl, 30 * time.Second} {
			run := programRun(t, string(kind), "c2 job 0 1 released, c1 job 1 3 released, c2 job 3 4 released", fault(kind, "n1", 2, 7), runEnd,
				experiment.History{{At: 101 * time.Second, Kind: experiment.FoundMaxTTL, Node: "n1", Remaining: maxTTL}})
			if run.OK() || run.Failed() || strings.Contains(run.Doubt, "WithMaxTTL") != (maxTTL > ttl) {
				t.Errorf("%s with a MaxTTL of %v: the doubt is %q, and the violations are %q", kind, maxTTL, run.Doubt, run.Violations())
			}
		}
	}
}

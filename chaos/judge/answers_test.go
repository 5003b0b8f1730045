package judge

import (
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// The invariants TrueAnswers and PromptAnswers apply to acquire calls that do not wait for the lock. TrueAnswers checks the
// reason given for a refusal, and PromptAnswers checks how long the call took. Each case has a valid history and several
// edits of it. Each edit states the violation that the invariant must then report, or that the history stays valid.
func TestTryAcquireInvariants_DetectWrongRefusalReasonsAndSlowCalls(t *testing.T) {
	const (
		ms   = time.Millisecond
		held = `
			0ms   n1   changed op=acquire value=a.c1 left=1s
			1ms   n2   changed op=acquire value=a.c1 left=1s
			200ms c2/3 acquire-invoked once
			205ms c2/3 refused answer=held
		`
		contended = `
			0ms   n1   changed op=acquire value=a.c1 left=1s
			1ms   n2   changed op=acquire value=b.c3 left=1s
			200ms c2/3 acquire-invoked once
			205ms c2/3 refused answer=contended
		`
		permits = `
			0ms   n1   changed op=acquire value=a.c1 left=1s
			1ms   n2   changed op=acquire value=a.c1 left=1s
			2ms   n2   changed op=acquire value=b.c3 left=1s name=job:permit:1
			3ms   n3   changed op=acquire value=b.c3 left=1s name=job:permit:1
			200ms c2/3 permit-invoked once count=2
			205ms c2/3 permit-ended answer=held count=2
		`
		several = `
			0ms   n1   changed op=acquire value=a.c1 left=1s
			1ms   n2   changed op=acquire value=a.c1 left=1s
			200ms c2/3 all-invoked once count=2
			201ms c2/3 acquire-invoked
			202ms c2/4 acquire-invoked name=other
			203ms c2/3 refused answer=held
			204ms c2/4 refused name=other
			205ms c2/3 all-ended count=2
		`
	)
	answering := Answering{Nodes: 3, Limit: 10 * ms, Margin: ms, Recovery: 100 * ms}
	tests := map[string]struct {
		judge experiment.Invariant
		story string
		edits map[string]edit
	}{
		"a call is told that a lock is held": {TrueAnswers(answering), held, map[string]edit{
			"the key is on only one node":                      {"1ms   n2", "1s n2", "more than 1 of 3"},
			"two nodes have different values":                  {"1ms   n2   changed op=acquire value=a.c1", "1ms n2 changed op=acquire value=b.c3", "more than 1 of 3"},
			"the second key is written during the call":        {"1ms   n2", "204ms n2", ""},
			"the second key has expired":                       {"1ms   n2   changed op=acquire value=a.c1 left=1s", "1ms n2 changed op=acquire value=a.c1 left=190ms", "more than 1 of 3"},
			"the second key expired within the clock margin":   {"1ms   n2   changed op=acquire value=a.c1 left=1s", "1ms n2 changed op=acquire value=a.c1 left=198ms", ""},
			"the second key was released":                      {"200ms c2/3", "9ms n2 changed op=release value=a.c1 before=a.c1\n200ms c2/3", "more than 1 of 3"},
			"the second key was extended":                      {"1ms   n2   changed op=acquire value=a.c1 left=1s", "1ms n2 changed op=acquire value=a.c1 left=9ms\n5ms n2 changed op=extend value=a.c1 before=a.c1 left=1s", ""},
			"the answer is contended although a holder exists": {"answer=held", "answer=contended", "one had a majority throughout"},
			"the refusal gives no reason":                      {" answer=held", "", ""},
		}},
		"a call is told that the vote was split": {TrueAnswers(answering), contended, map[string]edit{
			"the answer is held although the values differ":             {"answer=contended", "answer=held", "more than 1 of 3"},
			"a client won a majority before the call":                   {"200ms c2/3", "9ms n3 changed op=acquire value=a.c1 left=1s\n200ms c2/3", "one had a majority throughout"},
			"a client won a majority during the call":                   {"200ms c2/3", "201ms n3 changed op=acquire value=a.c1 left=1s\n200ms c2/3", ""},
			"one of the winner's nodes is cut off":                      {"200ms c2/3", "9ms n3 changed op=acquire value=a.c1 left=1s\n10ms c2 fault-began fault=cut node=n3\n200ms c2/3", ""},
			"the winner's node has just come back":                      {"200ms c2/3", "9ms n3 changed op=acquire value=a.c1 left=1s\n10ms n3 fault-began fault=kill\n150ms n3 fault-ended fault=kill\n200ms c2/3", ""},
			"the winner's node came back in time":                       {"200ms c2/3", "9ms n3 changed op=acquire value=a.c1 left=1s\n10ms n3 fault-began fault=kill\n90ms n3 fault-ended fault=kill\n200ms c2/3", "one had a majority throughout"},
			"the winner's node has a fault that does not block replies": {"200ms c2/3", "9ms n3 changed op=acquire value=a.c1 left=1s\n10ms n3 fault-began fault=clock-rate\n200ms c2/3", "one had a majority throughout"},
		}},
		"a client may wrongly consider a node unreachable": {
			TrueAnswers(Answering{Nodes: 3, Late: true}), strings.Replace(held, "answer=held", "answer=contended", 1),
			map[string]edit{"nobody has the lock": {"answer=contended", "answer=held\n300ms c2/4 refused answer=held name=other", `"other" was on more than 0`}},
		},
		"a call for a permit is told that all are held": {TrueAnswers(answering), permits, map[string]edit{
			"one of them is free":                                   {"3ms   n3", "3s n3", `"job:permit:1" was on more than 1`},
			"the answer is contended although all are held":         {"answer=held", "answer=contended", "one had a majority throughout"},
			"the second permit is free and the answer is contended": {"3ms   n3   changed op=acquire value=b.c3 left=1s name=job:permit:1\n\t\t\t200ms c2/3 permit-invoked once count=2\n\t\t\t205ms c2/3 permit-ended answer=held", "200ms c2/3 permit-invoked once count=2\n205ms c2/3 permit-ended answer=contended", ""},
		}},
		"three of five nodes have the key": {TrueAnswers(Answering{Nodes: 5}), "\t\t\t2ms n3 changed op=acquire value=a.c1 left=1s" + held, map[string]edit{
			"only two of five have the key": {"2ms n3", "2s n3", "more than 2 of 5"},
		}},
		"a call returns at once": {PromptAnswers(answering), held, map[string]edit{
			"it takes longer than a few round trips":          {"205ms c2/3", "211ms c2/3", "took 11ms"},
			"the client's first call may be slow":             {"200ms c2/3 acquire-invoked once\n\t\t\t205ms c2/3", "200ms c2/1 acquire-invoked once\n260ms c2/1", ""},
			"a waiting call may be slow":                      {"acquire-invoked once\n\t\t\t205ms", "acquire-invoked\n211ms", ""},
			"a call may be slow after a split vote":           {"1ms   n2   changed op=acquire value=a.c1 left=1s\n\t\t\t200ms c2/3 acquire-invoked once\n\t\t\t205ms", "1ms n2 changed op=acquire value=b.c3 left=1s\n200ms c2/3 acquire-invoked once\n211ms", ""},
			"the lock is free":                                {"0ms   n1   changed op=acquire value=a.c1 left=1s\n\t\t\t1ms   n2   changed op=acquire value=a.c1 left=1s\n\t\t\t200ms c2/3 acquire-invoked once\n\t\t\t205ms c2/3 refused answer=held", "200ms c2/3 acquire-invoked once\n211ms c2/3 acquired", `["job"] free`},
			"a majority is cut off from the client":           {"200ms c2/3 acquire-invoked once\n\t\t\t205ms", "9ms n1 fault-began fault=cut\n9ms n2 fault-began fault=pause\n200ms c2/3 acquire-invoked once\n211ms", ""},
			"another call may wait for a silent node":         {"200ms c2/3 acquire-invoked once\n\t\t\t205ms", "9ms n3 fault-began fault=pause\n10ms c2/9 acquire-invoked\n200ms c2/3 acquire-invoked once\n211ms", ""},
			"the other call has already returned":             {"200ms c2/3 acquire-invoked once\n\t\t\t205ms", "9ms n3 fault-began fault=pause\n10ms c2/9 acquire-invoked\n99ms c2/9 refused\n200ms c2/3 acquire-invoked once\n211ms", "took 11ms"},
			"the client was paused":                           {"200ms c2/3 acquire-invoked once\n\t\t\t205ms", "200ms c2/3 acquire-invoked once\n201ms c2 fault-began fault=stop-client\n211ms", ""},
			"the holder wins its majority during the call":    {"1ms   n2   changed op=acquire value=a.c1 left=1s\n\t\t\t200ms c2/3 acquire-invoked once\n\t\t\t205ms", "201ms n2 changed op=acquire value=a.c1 left=1s\n200ms c2/3 acquire-invoked once\n900ms", ""},
			"a call for a job retries too late":               {"1ms   n2   changed op=acquire value=a.c1 left=1s\n\t\t\t200ms c2/3 acquire-invoked once\n\t\t\t205ms", "201ms n2 changed op=acquire value=a.c1 left=1s\n200ms c2/3 acquire-invoked once job\n462ms", "took 262ms"},
			"a call for a job may back off before it retries": {"1ms   n2   changed op=acquire value=a.c1 left=1s\n\t\t\t200ms c2/3 acquire-invoked once\n\t\t\t205ms", "201ms n2 changed op=acquire value=a.c1 left=1s\n200ms c2/3 acquire-invoked once job\n461ms", ""},
		}},
		"a call without a reachable majority returns after the timeouts": {PromptAnswers(Answering{Nodes: 3, Limit: 10 * ms, Timeout: 50 * ms}), `
			1ms   n1   fault-began fault=pause
			2ms   n2   fault-began fault=pause
			200ms c2/3 acquire-invoked once
			410ms c2/3 refused
		`, map[string]edit{
			"the call takes longer":       {"410ms", "411ms", "no node may take longer than 50ms"},
			"the client was paused":       {"410ms", "205ms c2 fault-began fault=stop-client\n411ms", ""},
			"a quarantine ends soon":      {"410ms", "100ms c2 quarantined node=n3 left=1s\n411ms", ""},
			"a quarantine ends late":      {"410ms", "100ms c2 quarantined node=n3 left=9s\n411ms", "no node may take longer than 50ms"},
			"the call is for a job":       {"once", "once job\n900ms c3/1 refused", ""},
			"a waiting call has no limit": {"acquire-invoked once\n\t\t\t410ms", "acquire-invoked\n900ms", ""},
		}},
		"a call for several locks returns at once": {PromptAnswers(answering), several, map[string]edit{
			"it takes longer than a few round trips": {"205ms c2/3", "211ms c2/3", `["job"] are held and ["other"] free`},
			"others compete for one of them":         {"200ms c2/3 all-invoked once count=2", "1ms n1 changed op=acquire value=a.c1 left=1s name=other\n1ms n2 changed op=acquire value=b.c3 left=1s name=other\n200ms c2/3 all-invoked once count=2\n300ms c2/3 all-ended count=2", ""},
		}},
		"a call for a permit returns at once": {PromptAnswers(answering), permits, map[string]edit{
			"it takes longer than a few round trips": {"205ms c2/3", "231ms c2/3", `["job" "job:permit:1"] are held`},
			"one of them is free, which is enough":   {"2ms   n2   changed op=acquire value=b.c3 left=1s name=job:permit:1\n\t\t\t3ms   n3   changed op=acquire value=b.c3 left=1s name=job:permit:1\n\t\t\t200ms c2/3 permit-invoked once count=2\n\t\t\t205ms", "200ms c2/3 permit-invoked once count=2\n231ms", `["job:permit:1"] free`},
		}},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) { wantVerdicts(t, tc.judge, tc.story, tc.edits) })
	}
}

package judge

import (
	"strings"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/quorumlock/quorumlock/chaos/experiment"
)

// An edit changes a history by replacing the text in from with the text in to. The edited history must have exactly one
// violation, whose message contains want. If want is empty, the edited history must have no violation.
type edit struct{ from, to, want string }

// twoInTurn is a history in which clients hold a lock one after another. All invariants must accept it.
const twoInTurn = `
	0ms  c1/1 acquire-invoked
	10ms c1/1 acquired token=1 left=100ms votes=3
	15ms c2/1 acquire-invoked
	20ms c1/1 observed held left=90ms
	30ms c1/1 release-invoked held left=80ms
	32ms c1/1 released
	40ms c2/1 acquired token=2 left=100ms votes=3
	50ms c2/1 release-invoked held left=90ms
	52ms c2/1 released
	55ms c3/1 acquire-invoked
	60ms c3/1 acquired token=3 left=100ms votes=3
	70ms c3/1 release-invoked held left=90ms
	71ms c3/1 released
`

const (
	// twoPermits is a history in which two clients hold the two permits of a semaphore.
	twoPermits = `
		0s - healed
		1s c1/1 permit-invoked count=2
		1s c1/1 permit-ended count=2
		1s c1/1 acquire-invoked
		1s c1/1 acquired left=9s
		2s c2/1 permit-invoked count=2
		3s c2/1 permit-ended name=job:permit:1 count=2
		3s c2/1 acquire-invoked name=job:permit:1
		3s c2/1 acquired name=job:permit:1 left=7s
		4s c1/1 observed held left=6s
		4s c2/1 observed name=job:permit:1 held left=6s
		5s - ended
	`
	// severalLocks is a history of one call that acquires two locks.
	severalLocks = `
		1s c1/1 all-invoked count=2
		2s c1/1 all-ended count=2 left=1s
		3s c1/1 all-observed count=2
	`
)

// Each case has a valid history, which the invariant must accept, and several edits of that history. Each edit states the
// violation that the invariant must then report, or that the history stays valid. See parse for the format of the histories.
func TestInvariants_DetectViolationsInEditedHistories(t *testing.T) {
	tests := map[string]struct {
		judge experiment.Invariant
		story string
		edits map[string]edit
	}{
		"mutual exclusion of leases in turn": {MutualExclusion, twoInTurn, map[string]edit{
			"leases that touch do not overlap":                             {"40ms c2/1 acquired", "30ms c2/1 acquired", ""},
			"a nanosecond is an overlap":                                   {"40ms c2/1 acquired", "29.999999ms c2/1 acquired", "twice for 1ns"},
			"a release that began ends the lease":                          {"32ms c1/1 released", "45ms c1/1 released", ""},
			"a late release of an expired lease is no overlap":             {"30ms c1/1 release-invoked held left=80ms", "45ms c1/1 release-invoked", ""},
			"a lease that was valid at its release":                        {"30ms c1/1 release-invoked", "45ms c1/1 release-invoked", "twice for 5ms"},
			"a lease that is seen valid too long":                          {"20ms c1/1 observed held", "41ms c1/1 observed held", "twice for 1ms"},
			"a lease that is extended into the next":                       {"20ms c1/1 observed held", "40.5ms c1/1 extended", "twice for 500µs"},
			"an extension that ends at the edge":                           {"20ms c1/1 observed held", "40ms c1/1 extended", ""},
			"an extension that failed extends nothing":                     {"20ms c1/1 observed held left=90ms", "45ms c1/1 extend-failed", ""},
			"a late check that finds the lease expired is no overlap":      {"20ms c1/1 observed held left=90ms", "45ms c1/1 observed", ""},
			"another name is another lock":                                 {"40ms c2/1 acquired token=2", "25ms c2/1 acquired token=2 name=other", ""},
			"another lease of the same client counts":                      {"40ms c2/1 acquired", "25ms c1/9 acquired", "by c1/1"},
			"an instantaneous lease inside another is an overlap":          {"40ms c2/1 acquired", "25ms c9/1 acquired", "twice for 0s"},
			"an instantaneous lease at the end of another is no overlap":   {"40ms c2/1 acquired", "30ms c9/1 acquired", ""},
			"an instantaneous lease at the start of another is no overlap": {"40ms c2/1 acquired", "10ms c9/1 acquired", ""},
			"a late write does not prove that the lease was valid":         {"20ms c1/1 observed held left=90ms", "45ms c1/1 wrote held data=x", ""},
			"a late read does not prove that the lease was valid":          {"20ms c1/1 observed held left=90ms", "45ms c1/1 read data=x", ""},
			"an attempt without an outcome is no lease":                    {"40ms c2/1 acquired token=2 left=100ms votes=3", "40ms c2/1 lost", ""},
		}},
		"mutual exclusion where a release is lost": {MutualExclusion, `
			10ms c1/1 acquired left=100ms
			30ms c1/1 release-invoked held left=80ms
			90ms c1/1 release-failed
			110ms c2/1 acquired left=100ms
			120ms c2/1 observed held left=90ms
		`, map[string]edit{
			"a grant after the release began":  {"110ms c2/1 acquired", "31ms c2/1 acquired", ""},
			"a grant before the release began": {"110ms c2/1 acquired", "29ms c2/1 acquired", "twice"},
		}},
		"mutual exclusion of three": {MutualExclusion, `
			0ms c1/1 acquired
			30ms c1/1 observed held left=1s
			30ms c2/1 acquired
			40ms c2/1 observed held left=1s
			40ms c3/1 acquired
			50ms c3/1 observed held left=1s
		`, map[string]edit{
			"a long lease overlaps the next one":    {"30ms c2/1 acquired", "10ms c2/1 acquired", "twice for 20ms: by c1/1"},
			"only the overlapping pair is reported": {"40ms c3/1 acquired", "35ms c3/1 acquired", "twice for 5ms: by c2/1"},
		}},

		"linearizability of leases in turn": {Linearizable(time.Minute), twoInTurn, map[string]edit{
			"leases that touch are linearizable":             {"40ms c2/1 acquired", "30ms c2/1 acquired", ""},
			"an overlap of a nanosecond is not linearizable": {"40ms c2/1 acquired", "29.999999ms c2/1 acquired", "no valid order"},
			"a lease that is seen valid too long":            {"20ms c1/1 observed held", "41ms c1/1 observed held", "no valid order"},
			"another name is another lock":                   {"40ms c2/1 acquired token=2", "25ms c2/1 acquired token=2 name=other", ""},
			"a token decreases":                              {"acquired token=3", "acquired token=1", "no valid order"},
			"a token repeats":                                {"acquired token=3", "acquired token=2", "no valid order"},
			"a lease without a token":                        {"acquired token=3", "acquired token=0", ""},
			"a failed attempt is ignored":                    {"40ms c2/1 acquired token=2 left=100ms votes=3", "40ms c2/1 refused", ""},
			"an early request is ordered by its grant":       {"15ms c2/1 acquire-invoked", "1ms c2/1 acquire-invoked", ""},
		}},
		"linearizability in too little time": {Linearizable(time.Nanosecond), "", map[string]edit{}},

		"tokens of leases in turn": {TokensIncrease, twoInTurn, map[string]edit{
			"the same token twice":          {"acquired token=2", "acquired token=1", "c2/1 with token 1, granted at 40ms, has the same token as c1/1"},
			"a smaller token later":         {"acquired token=2", "acquired token=9", "c3/1 with token 3, granted at 60ms, was requested later"},
			"the middle lease has no token": {"acquired token=2", "acquired token=0", ""},

			"tokens with gaps":                       {"acquired token=3", "acquired token=300", ""},
			"a lease without a token does not count": {"acquired token=3", "acquired token=0", ""},
			"another lock has its own tokens":        {"60ms c3/1 acquired token=3", "60ms c3/1 acquired token=1 name=other", ""},
		}},
		"tokens of attempts at the same time": {TokensIncrease, `
			10ms c2/1 acquire-invoked
			10ms c1/1 acquired token=2
			30ms c2/1 acquired token=1
		`, map[string]edit{
			"concurrent attempts may have either order":               {"30ms", "31ms", ""},
			"a grant before the next request needs the smaller token": {"10ms c1/1 acquired", "9.999999ms c1/1 acquired", "smaller token"},
		}},

		"tokens of two at the same time, and one later": {TokensIncrease, `
			0ms  c1/1 acquire-invoked
			0ms  c2/1 acquire-invoked
			10ms c1/1 acquired token=5
			12ms c2/1 acquired token=3
			20ms c3/1 acquire-invoked
			30ms c3/1 acquired token=6
		`, map[string]edit{
			"the later token must exceed the greater one": {"acquired token=6", "acquired token=4", "than c1/1 with token 5"},
			"the greater token was granted first":         {"12ms c2/1 acquired token=3", "9ms c2/1 acquired token=7", "than c2/1 with token 7"},
		}},

		"grants": {FullyGranted(3), twoInTurn, map[string]edit{
			"a vote too few":           {"40ms c2/1 acquired token=2 left=100ms votes=3", "40ms c2/1 acquired token=2 left=100ms votes=2", "with 2 votes"},
			"a vote more":              {"40ms c2/1 acquired token=2 left=100ms votes=3", "40ms c2/1 acquired token=2 left=100ms votes=4", ""},
			"no time left":             {"40ms c2/1 acquired token=2 left=100ms", "40ms c2/1 acquired token=2", "0s left"},
			"one nanosecond left":      {"40ms c2/1 acquired token=2 left=100ms", "40ms c2/1 acquired token=2 left=1ns", ""},
			"a refusal is not checked": {"40ms c2/1 acquired token=2 left=100ms votes=3", "40ms c2/1 refused", ""},
			"no time left because the client was paused": {"40ms c2/1 acquired token=2 left=100ms votes=3", "39ms c2 fault-began fault=stop-client\n 40ms c2/1 acquired token=2\n 40ms c2 fault-ended fault=stop-client", ""},
			"negative time left":                         {"40ms c2/1 acquired token=2 left=100ms", "40ms c2/1 acquired token=2 left=-1s", "0s left"},
		}},

		"reporting a lost lease": {LossNoticedInTime(50 * time.Millisecond), `
			1ms n1 changed op=acquire value=w.c1 left=1ms
			2ms n1 changed op=acquire value=x.c1 left=1ms
			2ms n2 changed op=acquire value=x.c1 left=1ms
			10ms c1/1 acquired left=100ms
			40ms c1/1 extended held left=100ms
			150ms c1/1 lost
			200ms c1/1 observed
			210ms c1/1 release-invoked
			220ms c1/1 released
		`, map[string]edit{
			"at the last moment":      {"150ms c1/1 lost", "190ms c1/1 lost", ""},
			"one nanosecond too late": {"150ms c1/1 lost", "190.000001ms c1/1 lost", "not reported as lost before 190.000001ms"},
			"in time for the original expiry after a failed extension": {"40ms c1/1 extended held left=100ms", "40ms c1/1 extend-failed", ""},
			"too late for the last observed expiry":                    {"40ms c1/1 extended held left=100ms", "40ms c1/1 observed held left=50ms", "although it had expired by 90ms"},
			"never reported":                                           {"150ms c1/1 lost", "150ms c1/1 extend-failed", "not reported as lost before 200ms"},
			"a pending extension may have restored an earlier expiry": {
				"40ms c1/1 extended held left=100ms", "40ms c1/1 observed held left=50ms\n 41ms c1/1 extend-invoked", "",
			},
			"a pending extension may use a late heal": {
				"40ms c1/1 extended held left=100ms", "30ms n5 changed op=heal value=x.c1 left=110ms\n 41ms c1/1 extend-invoked", "",
			},
			"a key of the client's later call is no excuse": {
				"150ms c1/1 lost", "41ms c1/1 extend-invoked\n 130ms n5 changed op=acquire value=y.c1 left=10s\n 195ms c1/1 lost", "not reported as lost before 195ms",
			},
			"a late heal without an extension is no excuse": {
				"40ms c1/1 extended held left=100ms", "30ms n5 changed op=heal value=x.c1 left=110ms\n 40ms c1/1 observed held left=50ms", "not reported as lost",
			},
			"never reported although the client saw the expiry": {"150ms c1/1 lost", "150ms c1/1 observed", "not reported as lost before 200ms"},
			"reported late although the client saw the expiry":  {"150ms c1/1 lost", "150ms c1/1 observed\n 195ms c1/1 lost", "not reported as lost before 195ms"},
			"reported in time after the client saw the expiry":  {"150ms c1/1 lost", "150ms c1/1 observed\n 180ms c1/1 lost", ""},
			"valid again after the loss":                        {"200ms c1/1 observed", "200ms c1/1 observed held", "valid again after lost"},
			"an early pause changes nothing":                    {"150ms c1/1 lost", "20ms c1 fault-began fault=stop-client\n 21ms c1 fault-ended fault=stop-client\n 150ms c1/1 lost", ""},
			"extended after the loss":                           {"200ms c1/1 observed", "200ms c1/1 extended held left=1s", "valid again after lost"},
			"valid at its release after the loss":               {"210ms c1/1 release-invoked", "210ms c1/1 release-invoked held", "valid again after lost"},
			"valid again after it was seen expired":             {"150ms c1/1 lost", "145ms c1/1 observed\n 150ms c1/1 lost\n 151ms c1/1 observed held", "valid again after observed"},
			"another lease is valid":                            {"200ms c1/1 observed", "200ms c1/2 observed held", ""},
			"the lease was never granted":                       {"10ms c1/1 acquired left=100ms", "10ms c1/1 refused", ""},
			"another client's extension is ignored":             {"40ms c1/1 extended held left=100ms", "40ms c2/1 extended held left=1h", ""},
			"another client's pause is no excuse":               {"150ms c1/1 lost", "100ms c2 fault-began fault=stop-client\n 195ms c1/1 lost", "not reported as lost"},
			"the client's own pause is an excuse":               {"150ms c1/1 lost", "100ms c1 fault-began fault=stop-client\n 195ms c1/1 lost", ""},
		}},
		"renewals that fail": {LossNoticedInTime(50 * time.Millisecond), `
			1ms n1 changed op=acquire value=x.c1 left=110ms
			1ms n2 changed op=acquire value=x.c1 left=110ms
			1ms n3 changed op=acquire value=x.c1 left=110ms
			10ms c1/1 acquired left=100ms
			40ms c1/1 jeopardized
			50ms c1/1 observed held left=60ms
			60ms n1 changed op=extend value=x.c1 left=110ms
			90ms n2 changed op=extend value=x.c1 left=110ms
			220ms c1/1 lost
		`, map[string]edit{
			"the loss is reported later than the majority's expiry allows": {"220ms c1/1 lost", "221ms c1/1 lost", "not reported as lost"},
			"an extension on a minority does not count":                    {"90ms n2", "90ms n1", "not reported as lost"},
			"an extension without a reply does not count":                  {"90ms n2", "80ms c1 fault-began fault=cut-reply\n 90ms n2", "not reported as lost"},
			"a successful renewal sets the expiry":                         {"50ms c1/1 observed", "50ms c1/1 extended", "not reported as lost"},
		}},
		"a release": {LossNoticedInTime(50 * time.Millisecond), `
			10ms c1/1 acquired left=100ms
			40ms c1/1 release-invoked held left=70ms
			1s c1/1 released
		`, map[string]edit{
			"valid after the release":                  {"1s c1/1 released", "1s c1/1 released\n 1.1s c1/1 observed held", "valid again after released"},
			"valid after a failed release":             {"1s c1/1 released", "1s c1/1 release-failed\n 1.1s c1/1 observed held", "valid again after release-failed"},
			"valid during the release":                 {"40ms c1/1 release-invoked held left=70ms", "40ms c1/1 release-invoked held left=70ms\n 41ms c1/1 observed held", ""},
			"a loss is reported after the release":     {"1s c1/1 released", "1s c1/1 released\n 1.1s c1/1 lost", ""},
			"at the last moment":                       {"40ms c1/1 release-invoked held left=70ms", "160ms c1/1 release-invoked", ""},
			"too late to replace the report of a loss": {"40ms c1/1 release-invoked held left=70ms", "160.1ms c1/1 release-invoked", "not reported as lost before 160.1ms"},
			"a late check finds an unreported loss":    {"40ms c1/1 release-invoked held left=70ms", "900ms c1/1 observed", "not reported as lost before 900ms"},
		}},
		"reporting a loss to a paused client": {LossNoticedInTime(50 * time.Millisecond), `
			10ms c1/1 acquired left=100ms
			50ms c1 fault-began fault=stop-client
			900ms c1 fault-ended fault=stop-client
			940ms c1/1 lost
		`, map[string]edit{
			"soon after it resumes":                      {"940ms c1/1 lost", "950ms c1/1 lost", ""},
			"too long after it resumes":                  {"940ms c1/1 lost", "951ms c1/1 lost", "not reported as lost"},
			"a suspension counts as a pause":             {"50ms c1 fault-began fault=stop-client", "50ms c1 fault-began fault=suspend-client", ""},
			"the pause begins after the report was due":  {"50ms c1 fault-began", "161ms c1 fault-began", "not reported as lost"},
			"the pause begins just as the report is due": {"50ms c1 fault-began", "160ms c1 fault-began", ""},
			"the pause ends before the expiry":           {"900ms c1 fault-ended", "60ms c1 fault-ended", "not reported as lost"},
			"another client is paused":                   {"50ms c1 fault-began", "50ms c2 fault-began", "not reported as lost"},
			"a slow clock is no pause":                   {"50ms c1 fault-began fault=stop-client", "50ms c1 fault-began fault=client-rate", "not reported as lost"},
			"all clients are paused":                     {"50ms c1 fault-began", "50ms - fault-began", ""},
			"the lease is valid again after the loss":    {"940ms c1/1 lost", "940ms c1/1 lost\n 941ms c1/1 observed held", "valid again"},
		}},

		"changes of keys": {OnlyOwnersChangeKeys, `
			1ms n1 changed op=acquire value=a
			2ms n1 changed op=acquire value=a before=a
			3ms n1 changed op=extend value=a before=a
			4ms n1 changed op=release value=a before=a
			5ms n1 changed op=heal value=b
			6ms n1 changed op=forget before=b
			7ms n1 changed op=acquire value=c left=1s
			8ms n1 changed op=handover value=c before=c next=d left=1s
			9ms n1 changed op=handover value=c before=d next=d left=2s
		`, map[string]edit{
			"an acquire overwrites another owner's key":           {"2ms n1 changed op=acquire value=a before=a", "2ms n1 changed op=acquire value=b before=a", "acquire of"},
			"an extension of another owner's key":                 {"op=extend value=a", "op=extend value=b", "extend of"},
			"an extension of a missing key":                       {"op=extend value=a before=a", "op=extend value=a", "extend of"},
			"a release of another owner's key":                    {"op=release value=a", "op=release value=b", "release of"},
			"a release of a missing key":                          {"op=release value=a before=a", "op=release value=a", "release of"},
			"a heal overwrites another owner's key":               {"op=heal value=b", "op=heal value=b before=a", "heal of"},
			"a heal of the owner's key":                           {"op=heal value=b", "op=heal value=b before=b", ""},
			"an unknown operation on another owner's key":         {"op=heal value=b", "op=swap value=b before=a", "swap of"},
			"data loss may remove any key":                        {"op=forget before=b", "op=forget before=c", ""},
			"a hand-over of another's key":                        {"before=c next=d", "before=b next=d", "handover of"},
			"a hand-over of a missing key":                        {"before=c next=d", "next=d", "handover of"},
			"a hand-over that leaves the value":                   {"before=c next=d", "before=c next=c", "handover of"},
			"a hand-over to nobody":                               {"before=c next=d", "before=c", "handover of"},
			"a repeated hand-over overwrites another owner's key": {"before=d next=d", "before=e next=d", "handover of"},
			"a repeated hand-over names another successor":        {"before=d next=d", "before=d next=e", "handover of"},
		}},

		"TTLs of keys": {EveryKeyExpires(time.Second), `
			1ms n1 found value=a left=1s
			2ms n1 changed op=acquire value=a left=1s
			3ms n1 changed op=release value=a before=a
		`, map[string]edit{
			"a key without TTL":                 {"found value=a left=1s", "found value=a left=-1ns", "has no TTL"},
			"a key that lives too long":         {"found value=a left=1s", "found value=a left=1001ms", "expires in 1.001s"},
			"a key that is about to expire":     {"found value=a left=1s", "found value=a", ""},
			"a key that is stored without TTL":  {"op=acquire value=a left=1s", "op=acquire value=a left=-1ns", "has no TTL"},
			"a key that is stored too long":     {"op=acquire value=a left=1s", "op=acquire value=a left=2s", "expires in 2s"},
			"a lease is no key":                 {"found value=a left=1s", "observed left=1h", ""},
			"a release that leaves a short TTL": {"op=release value=a before=a", "op=release value=a before=a left=1ms", ""},
			"a hand-over":                       {"op=release value=a before=a", "op=handover value=a before=a next=b left=1s", ""},
			"a hand-over without TTL":           {"op=release value=a before=a", "op=handover value=a before=a next=b left=-1ns", "has no TTL"},
			"a hand-over for too long":          {"op=release value=a before=a", "op=handover value=a before=a next=b left=2s", "expires in 2s"},
		}},
		"TTLs of keys without an upper bound": {EveryKeyExpires(0), "1ms n1 found value=a left=1h", map[string]edit{
			"a key without TTL": {"left=1h", "left=-1ns", "has no TTL"},
		}},

		"keys left at the end of a run": {NoOrphans, `
			1ms n1 found value=a left=1s
			2ms - ended
			3ms - healed
			4ms - looked
		`, map[string]edit{
			"the nodes were not searched":              {"4ms - looked", "4ms - healed", "not all nodes were searched"},
			"the nodes were also searched earlier":     {"1ms n1 found", "1ms - looked\n 1ms n1 found", ""},
			"a key is found after the end":             {"3ms - healed", "3ms n1 found value=a left=1s", "node n1 still has"},
			"a key is found before the last end event": {"1ms n1 found", "0ms - ended\n 1ms n1 found", ""},
			"a key is found at the instant of the end": {"3ms - healed", "2ms n1 found value=a", "still has"},
			"the run has no end event":                 {"2ms - ended", "2ms - healed", "no end event"},
		}},

		"the promised validity of a lease": {LeasesLastAsPromised(100*time.Millisecond, 5*time.Millisecond, 0), `
			10ms c1/1 acquire-invoked
			20ms c1/1 acquired left=90ms
			50ms c1/1 extend-invoked
			60ms c1/1 extended left=86ms
			70ms c1/1 observed held left=76ms
			143ms c1/1 lost
			144ms c1/1 release-invoked
		`, map[string]edit{
			"shortened by the drift allowance":              {"extended left=86ms", "extended left=85ms", ""},
			"an extension is 1ms too short":                 {"extended left=86ms", "extended left=84ms", "has no more than 84ms left"},
			"an extension gains nothing":                    {"60ms c1/1 extended left=86ms", "60ms c1/1 extended left=50ms", "has no more than 50ms left"},
			"a failed extension promises nothing":           {"60ms c1/1 extended left=86ms", "60ms c1/1 extend-failed", ""},
			"the expiry moves back":                         {"observed held left=76ms", "observed held left=20ms", "moved back from 146ms to 90ms"},
			"lost too early":                                {"143ms c1/1 lost", "100ms c1/1 lost", "its reported expiry was 146ms"},
			"lost early because the client was suspended":   {"143ms c1/1 lost", "71ms c1 fault-began fault=suspend-client\n 99ms c1 fault-ended fault=suspend-client\n 100ms c1/1 lost", ""},
			"lost early while another client was suspended": {"143ms c1/1 lost", "71ms c2 fault-began fault=suspend-client\n 99ms c2 fault-ended fault=suspend-client\n 100ms c1/1 lost", "was lost"},
			"a release ends the promise":                    {"143ms c1/1 lost", "100ms c1/1 release-invoked held\n 101ms c1/1 observed", ""},
		}},
		"the promised validity if the client checks the nodes' clocks": {LeasesLastAsPromised(100*time.Millisecond, 5*time.Millisecond, 20*time.Millisecond), `
			10ms c1/1 acquire-invoked
			20ms c1/1 acquired left=90ms
			50ms c1/1 extend-invoked
			54ms c1/1 extended left=71ms
			55ms c1/1 release-invoked
		`, map[string]edit{
			"shorter than the reply time explains":           {"extended left=71ms", "extended left=70ms", "has no more than 70ms left"},
			"a slower reply explains a shorter lease":        {"54ms c1/1 extended left=71ms", "55ms c1/1 extended left=70ms", ""},
			"a clock step during the extension is an excuse": {"54ms c1/1 extended left=71ms", "51ms - fault-began fault=clock-step\n 54ms c1/1 extended left=60ms", ""},
			"a clock step before the extension is no excuse": {"50ms c1/1 extend-invoked", "29ms - fault-began fault=clock-step\n 50ms c1/1 extend-invoked\n 53ms c1/1 extended left=60ms", "has no more than 60ms left"},
		}},
		"a lease that is renewed": {RenewedLeasesKept, `
			10ms - healed
			20ms c1/1 acquired renewed left=90ms
			90ms c1/1 observed held left=50ms
			500ms c1/1 release-invoked
			600ms c1/1 observed
			700ms - ended
		`, map[string]edit{
			"lost without faults":                {"90ms c1/1 observed held left=50ms", "90ms c1/1 lost", "was lost"},
			"expired without faults":             {"90ms c1/1 observed held left=50ms", "90ms c1/1 observed", "was lost"},
			"acquired during faults and lost":    {"10ms - healed", "30ms - healed\n 90ms c1/1 lost", ""},
			"a lease without renewal may expire": {"20ms c1/1 acquired renewed", "20ms c1/1 acquired\n 100ms c1/1 lost", ""},
		}},
		"an attempt that has a deadline": {ReturnsInTime(5 * time.Millisecond), `
			10ms c1/1 acquire-invoked deadline=50ms
			55ms c1/1 refused
		`, map[string]edit{
			"refused after the deadline":         {"55ms c1/1 refused", "56ms c1/1 refused", "had the deadline 50ms, but returned at 56ms"},
			"granted after the deadline":         {"55ms c1/1 refused", "60ms c1/1 acquired", "had the deadline 50ms, but returned at 60ms"},
			"an attempt without a deadline":      {"10ms c1/1 acquire-invoked deadline=50ms", "10ms c1/1 acquire-invoked\n 70ms c1/1 refused", ""},
			"late because the client was paused": {"55ms c1/1 refused", "20ms c1 fault-began fault=stop-client\n 90ms c1 fault-ended fault=stop-client\n 91ms c1/1 refused", ""},
		}},

		"a register": {WritesFenced, `
			1ms c1/1 read token=1 data=
			2ms c1/1 wrote token=1 data=x held
			3ms c2/1 read token=2 data=x
			4ms c1/1 wrote token=1 data=y
			5ms c2/1 wrote token=2 data=z held
			6ms c2/1 wrote token=2 data=zz held
		`, map[string]edit{
			"takes a stale write":                {"4ms c1/1 wrote token=1 data=y", "4ms c9/1 wrote token=1 data=x held", "accepted \"x\" from c9/1 with token 1, after token 2"},
			"takes a stale write over one":       {"6ms c2/1 wrote token=2", "6ms c2/1 wrote token=1", "after token 2"},
			"takes one with the same token":      {"4ms c1/1 wrote token=1 data=y", "4ms c9/1 wrote token=2 data=x held", ""},
			"takes one without a token":          {"4ms c1/1 wrote token=1 data=y", "4ms c9/1 wrote data=x held", ""},
			"loses an update":                    {"3ms c2/1 read token=2 data=x", "3ms c2/1 read token=2 data=", "lost \"x\" of c1/1"},
			"loses one of its own reader":        {"3ms c2/1 read token=2 data=x", "1.5ms c2/1 read token=1 data=w", "lost \"x\" of c1/1"},
			"accepts a write without a read":     {"3ms c2/1 read token=2 data=x", "3ms c2/1 observed", ""},
			"ignores the tokens of another lock": {"4ms c1/1 wrote token=1 data=y", "4ms c1/1 wrote token=1 data=y held name=other", ""},
			"remembers the token of a read":      {"6ms c2/1 wrote token=2 data=zz held", "5ms c9/1 read token=9 data=z\n 6ms c2/1 wrote token=2 data=zz held", "after token 9"},
			"may refuse a write":                 {"5ms c2/1 wrote token=2 data=z held", "5ms c2/1 wrote token=2 data=z", ""},
			"lets a stale reader read":           {"4ms c1/1 wrote token=1 data=y", "4ms c1/1 read token=1 data=x", ""},
		}},

		"waking a waiter": {WaitersGetLocks(50*time.Millisecond, 100*time.Millisecond), `
			10ms c1/1 acquire-invoked
			10ms c1/1 acquired left=100ms
			15ms c2/1 acquire-invoked
			20ms n1 fault-began fault=kill
			40ms c1/1 release-invoked held
			80ms c2/1 acquired left=100ms
			100ms c2/1 release-invoked held
			110ms c3/1 acquire-invoked
			115ms c3/1 refused
			300ms c3/2 acquire-invoked
			310ms c3/2 acquired left=100ms
			2s - ended
		`, map[string]edit{
			"at the edge":                        {"80ms c2/1 acquired", "90ms c2/1 acquired", ""},
			"too long":                           {"80ms c2/1 acquired", "90.1ms c2/1 acquired", "no client acquired it for 50.1ms"},
			"gaps between requests do not count": {"300ms c3/2 acquire-invoked", "155ms c3/2 acquire-invoked\n 160ms c3/2 refused\n 300ms c3/2 acquire-invoked", ""},
			"a paused client excuses the delay":  {"80ms c2/1 acquired", "30ms c9 fault-began fault=stop-client\n 35ms c9 fault-ended fault=stop-client\n 95ms c2/1 acquired", ""},
			"a pause long ago is no excuse": {
				"310ms c3/2 acquired", "30ms c9 fault-began fault=stop-client\n 35ms c9 fault-ended fault=stop-client\n 351ms c3/2 acquired", "for 51ms",
			},
		}},

		"waiting for a free lock": {Liveness(50 * time.Millisecond), `
			10ms c1/1 acquire-invoked
			10ms c1/1 acquired left=100ms
			15ms c2/1 acquire-invoked
			20ms - healed
			40ms c1/1 release-invoked held
			80ms c2/1 acquired left=100ms
			300ms c3/1 acquire-invoked
			310ms c3/1 refused
			330ms c3/2 acquire-invoked
			350ms c3/2 refused
			2s c3/3 acquire-invoked
			2.01s c3/3 acquired left=100ms
			2.02s c3/3 release-invoked
			2.1s - ended
		`, map[string]edit{
			"at the edge":                                       {"80ms c2/1 acquired", "90ms c2/1 acquired", ""},
			"too long":                                          {"80ms c2/1 acquired", "90.1ms c2/1 acquired", "no client acquired it for 50.1ms"},
			"a request is never answered":                       {"2.02s c3/3 release-invoked", "2.02s c3/3 release-invoked\n 2.021s c4/1 acquire-invoked", "for 79ms"},
			"the lock is held meanwhile":                        {"40ms c1/1 release-invoked held", "70ms c1/1 release-invoked held", ""},
			"the lock is never released":                        {"2.02s c3/3 release-invoked", "2.02s c4/1 acquire-invoked", ""},
			"the previous lease was lost":                       {"40ms c1/1 release-invoked held", "22ms c1/1 lost", "for 58ms"},
			"the previous lease has expired":                    {"40ms c1/1 release-invoked held", "22ms c1/1 observed", "for 58ms"},
			"the previous lease was extended":                   {"40ms c1/1 release-invoked held", "22ms c1/1 extended left=50ms", ""},
			"the previous lease had little time left":           {"40ms c1/1 release-invoked held", "22ms c1/1 observed held left=5ms", "for 53ms"},
			"the previous lease was lost and released later":    {"40ms c1/1 release-invoked held", "22ms c1/1 lost\n 79ms c1/1 release-invoked", "for 58ms"},
			"the previous lease expired and was released later": {"40ms c1/1 release-invoked held", "22ms c1/1 observed\n 79ms c1/1 release-invoked", "for 58ms"},
			"the faults end before the release":                 {"20ms - healed", "35ms - healed", ""},
			"the faults end during the wait":                    {"20ms - healed", "75ms - healed", ""},
			"repeated attempts add up":                          {"350ms c3/2 refused", "351ms c3/2 refused", "for 51ms"},
			"a prompt retry continues the wait":                 {"2s c3/3 acquire-invoked", "375ms c3/3 acquire-invoked", "for 1.71s"},
			"a later retry starts a new wait":                   {"2s c3/3 acquire-invoked", "375.001ms c3/3 acquire-invoked", "for 1.634999s"},
			"the faults never end":                              {"20ms - healed", "20ms - ended", "never end"},
			"another lock is free and requested":                {"2.02s c3/3 release-invoked", "2.02s c4/1 acquire-invoked name=other", "\"other\" was free and requested, but no client acquired it for 80ms"},
		}},

		"leases within permits": {LeasesWithinPermits(1, 2), twoPermits, map[string]edit{
			"a third client holds a permit": {"5s - ended", "3.5s c3/1 acquired left=1s", "has 2 permits, and was held 3 times"},
		}},
		"linearizability of a semaphore": {Semaphore(2, time.Minute), twoPermits, map[string]edit{
			"a third client holds a permit": {"5s - ended", "3.5s c3/1 acquired left=1s", "no valid order"},
		}},
		"numbers of permits": {PermitsInRange, twoPermits, map[string]edit{
			"a slot beyond the client's permit count": {"permit-ended name=job:permit:1 count=2", "permit-ended name=job:permit:1 count=1", "uses 1 permits"},
			"a slot name that does not exist":         {"permit-ended name=job:permit:1", "permit-ended name=job:permit:0", `acquired "job:permit:0"`},
		}},
		"waiting for permits": {NoPermitIdle(2, 0, time.Second), twoPermits, map[string]edit{
			"too long while a permit is free": {"2s c2/1 permit-invoked", "1.9s c2/1 permit-invoked", `"job:permit:1" was free and requested, but no client acquired it for 1.1s`},
			"the faults never end":            {"0s - healed", "0s - looked", "never end"},
		}},

		"several locks at once": {AllOrNone(time.Second), severalLocks, map[string]edit{
			"one was lost before the call returned": {"left=1s", "left=999ms", "are valid for only 999ms"},
		}},
		"a common context": {CommonContextEndsFirst, severalLocks, map[string]edit{
			"outlives a lease": {"all-observed", "all-observed held", "but not their common context"},
		}},
		"calls for several locks": {NoDeadlock(time.Second), severalLocks, map[string]edit{
			"wait for each other":                   {"2s c1/1 all-ended", "2.001s c1/1 all-ended", "for 1.001s"},
			"wait in a circle until one is stopped": {"2s c1/1 all-ended", "1h c1/1 all-ended err=cancelled", "for 59m59s"},
		}},
		"calls for several locks in an outage": {NoDeadlockAfter(time.Minute, time.Second), severalLocks, map[string]edit{
			"wait until it is over": {"2s c1/1 all-ended", "61s c1/1 all-ended", ""},
			"go on waiting":         {"2s c1/1 all-ended", "62s c1/1 all-ended err=cancelled", "for 2s"},
		}},

		"well-formed history": {WellFormed, twoInTurn + "80ms c4/1 acquire-invoked\n90ms c4/1 refused\n91ms - ended", map[string]edit{
			"time goes back":                              {"91ms - ended", "89ms - ended", "ended at 89ms follows refused at 90ms"},
			"two events at the same time":                 {"91ms - ended", "90ms - ended", ""},
			"an attempt begins twice":                     {"80ms c4/1 acquire-invoked", "80ms c3/1 acquire-invoked\n 80ms c4/1 acquire-invoked", "c3/1 began twice"},
			"an attempt has two outcomes":                 {"90ms c4/1 refused", "90ms c4/1 refused\n90ms c4/1 refused", "was refused, and then refused"},
			"an outcome without an attempt":               {"90ms c4/1 refused", "90ms c5/1 refused", "which never began"},
			"a lease changes its name":                    {"20ms c1/1 observed", "20ms c1/1 observed name=other", "which began on \"job\""},
			"an event of a lease that was never acquired": {"91ms - ended", "91ms c4/1 observed", "which was never acquired"},
			"a release that was not begun":                {"30ms c1/1 release-invoked held left=80ms", "30ms c1/1 observed held", "whose release never began"},
			"an event without a lease":                    {"91ms - ended", "91ms c4 lost", "lacks a client"},
			"an event without a lock name":                {"20ms c1/1 observed held", "20ms c1/1 observed held name=", "lacks a client"},
			"an attempt without an outcome":               {"90ms c4/1 refused", "90ms c4/9 acquire-invoked", ""},
			"a read without a lease":                      {"91ms - ended", "91ms c4/1 read", "which was never acquired"},
		}},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			wantVerdicts(t, tc.judge, tc.story, tc.edits)
		})
	}
}

// wantVerdicts checks that the invariant accepts the history, and reports the expected violation after each edit.
func wantVerdicts(t *testing.T, judge experiment.Invariant, story string, edits map[string]edit) {
	t.Helper()
	wantVerdict(t, judge, story, "")
	for sentence, edit := range edits {
		t.Run(sentence, func(t *testing.T) {
			if n := strings.Count(story, edit.from); n != 1 {
				t.Fatalf("the history contains %q %d times, want exactly once", edit.from, n)
			}
			wantVerdict(t, judge, strings.Replace(story, edit.from, edit.to, 1), edit.want)
		})
	}
}

// wantVerdict checks that the invariant reports one violation that contains want, or none if want is empty. It first sorts
// the history by time, as a Recorder does, except for WellFormed, which checks the order.
func wantVerdict(t *testing.T, judge experiment.Invariant, story, want string) {
	t.Helper()
	h := parse(t, story)
	if judge.Name != WellFormed.Name {
		h = experiment.MergeHistories(h)
	}
	got := judge.Check(h)
	if want == "" {
		if len(got) > 0 {
			t.Errorf("%s: %v, want no violation of\n%s", judge.Name, texts(got), story)
		}
		return
	}
	if len(got) != 1 || !strings.Contains(got[0].Text, want) || got[0].Invariant != judge.Name {
		t.Errorf("%s: %q, want one violation with %q of\n%s", judge.Name, texts(got), want, story)
	}
}

func texts(violations []experiment.Violation) []string {
	var list []string
	for _, v := range violations {
		list = append(list, v.Text)
	}
	return list
}

func TestMutualExclusion_ViolationListsItsEvents(t *testing.T) {
	h := parse(t, strings.Replace(twoInTurn, "40ms c2/1 acquired", "25ms c2/1 acquired", 1))
	got := MutualExclusion.Check(experiment.MergeHistories(h))
	if len(got) != 1 || len(got[0].Events) != 4 || got[0].At != 25*time.Millisecond {
		t.Fatalf("got %+v, want one violation at 25ms with four events", got)
	}
	for i, want := range []experiment.Kind{
		experiment.Acquired, experiment.ReleaseInvoked, experiment.Acquired, experiment.ReleaseInvoked,
	} {
		if kind := got[0].Events[i].Kind; kind != want {
			t.Errorf("event %d is %s, want %s", i, kind, want)
		}
	}
}

func TestLostUpdates_CountsOverwrittenWrites(t *testing.T) {
	h := parse(t, `
		1ms c1/1 read data=
		2ms c2/1 read data=
		3ms c2/1 wrote data=b held
		4ms c1/1 wrote data=a held
		5ms c3/1 read data=a
		6ms c3/1 wrote data=c held
		7ms c2/1 wrote data=bb held
	`)
	if got := LostUpdates(h); got != 2 {
		t.Errorf("LostUpdates = %d, want 2: b, and then c", got)
	}
}

// A linearizability search that times out has no verdict, and a run without a verdict must not pass.
func TestLinearizable_TimeoutIsViolation(t *testing.T) {
	h := manyLeases(2_000)
	got := Linearizable(time.Nanosecond).Check(h)
	if len(got) != 1 || !strings.Contains(got[0].Text, "no verdict on 2000 leases") {
		t.Errorf("got %q, want no verdict", texts(got))
	}
	if got := ChecksAgree(time.Nanosecond).Check(h); got != nil {
		t.Errorf("ChecksAgree reports %q for a search that timed out, want nothing", texts(got))
	}
}

func TestChecksAgree_ReportsIfOverlapAndLinearizabilityChecksDiffer(t *testing.T) {
	leases := leasesOf(attemptsByName(manyLeases(3))["job"])
	tests := map[string]struct {
		fits  bool
		found porcupine.CheckResult
		want  bool
	}{
		"both say yes":             {true, porcupine.Ok, false},
		"both say no":              {false, porcupine.Illegal, false},
		"only the sweep says yes":  {true, porcupine.Illegal, true},
		"only the search says yes": {false, porcupine.Ok, true},
		"the search times out":     {true, porcupine.Unknown, false},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			got := false
			compare("job", leases, tc.fits, tc.found, func(time.Duration, string, ...event) { got = true })
			if got != tc.want {
				t.Errorf("compare(fits %t, %s) reports a disagreement: %t, want %t", tc.fits, tc.found, got, tc.want)
			}
		})
	}
}

func TestMutualExclusion_LimitsReportedOverlaps(t *testing.T) {
	var h history
	for i := range 300 {
		h = append(h, event{Kind: experiment.Acquired, Client: "c", Lease: i + 1, Name: "job"})
	}
	for i := range 300 {
		h = append(h, event{At: time.Second, Kind: experiment.Observed, Held: true, Client: "c", Lease: i + 1, Name: "job"})
	}
	if got := len(MutualExclusion.Check(h)); got != maxPairs {
		t.Errorf("%d violations, want %d of 44,850", got, maxPairs)
	}
}

func TestDefaultInvariants_TakeLivenessLimitAndQuorumSizeFromBounds(t *testing.T) {
	with := func(list []experiment.Invariant, name string) bool {
		for _, i := range list {
			if i.Name == name {
				return true
			}
		}
		return false
	}
	if with(Default(Bounds{Nodes: 5}), "liveness") {
		t.Error("liveness is judged without a bound")
	}
	if !with(Default(Bounds{Nodes: 5, Idle: time.Second}), "liveness") {
		t.Error("liveness is not judged, in spite of its bound")
	}
	legal := parse(t, twoInTurn+"80ms - healed\n90ms - ended\n91ms - looked")
	for _, i := range Default(Bounds{Nodes: 5, Lifetime: time.Second, Idle: time.Second}) {
		if got := i.Check(legal); got != nil {
			t.Errorf("%s: %q on a legal history", i.Name, texts(got))
		}
		if i.About == "" {
			t.Errorf("%s does not say what it is about", i.Name)
		}
	}
	for name, bounds := range map[string]Bounds{"by the majority": {Nodes: 7}, "by votes": {Nodes: 5, Votes: 4}} {
		t.Run(name, func(t *testing.T) {
			broken := 0
			for _, i := range Default(bounds) {
				broken += len(i.Check(legal))
			}
			if broken != 3 {
				t.Errorf("%d violations, want 3: each lease has 3 votes, and needs 4", broken)
			}
		})
	}
}

// manyLeases returns a valid history with n leases on one lock.
func manyLeases(n int) history {
	const ms = time.Millisecond
	var h history
	for i := range n {
		e := event{Client: []string{"c1", "c2", "c3"}[i%3], Lease: i + 1, Name: "job", Token: uint64(i + 1), Remaining: 10 * ms}
		at := time.Duration(i) * 10 * ms
		add := func(after time.Duration, kind experiment.Kind) {
			e.At, e.Kind, e.Held = max(at+after, 0), kind, true
			h = append(h, e)
		}
		add(-5*ms, experiment.AcquireInvoked)
		add(ms, experiment.Acquired)
		add(3*ms, experiment.Observed)
		add(5*ms, experiment.ReleaseInvoked)
	}
	return experiment.MergeHistories(h)
}

// BenchmarkMutualExclusion measures the check on 100,000 acquisitions of one lock.
func BenchmarkMutualExclusion(b *testing.B) {
	h := manyLeases(100_000)
	for b.Loop() {
		if got := MutualExclusion.Check(h); got != nil {
			b.Fatal(texts(got))
		}
	}
}

// BenchmarkLinearizable measures the search on 10,000 acquisitions.
func BenchmarkLinearizable(b *testing.B) {
	h := manyLeases(10_000)
	for b.Loop() {
		if got := Linearizable(time.Minute).Check(h); got != nil {
			b.Fatal(texts(got))
		}
	}
}

// BenchmarkDefault measures all default invariants except the searches.
func BenchmarkDefault(b *testing.B) {
	h := append(manyLeases(100_000), event{At: time.Hour, Kind: experiment.Ended})
	for b.Loop() {
		for _, i := range Default(Bounds{Nodes: 5}) {
			if i.Name != "linearizable" && i.Name != "judges-agree" {
				i.Check(h)
			}
		}
	}
}

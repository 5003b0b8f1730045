package doctor

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
)

// healthy is the result of examining five nodes without any problem.
func healthy() observations {
	x := observations{need: 3, Check: Check{
		Drift: clock.Drift{Rate: clock.DefaultRate}, MaxTTL: 30 * time.Second, Timeout: 500 * time.Millisecond,
	}}
	for i := range 5 {
		name := fmt.Sprintf("10.0.0.%d:6379", i+1)
		n := quorum.NodeExamination{Node: name, Told: true, Tried: quorum.Answer{Verdict: quorum.Mine}}
		n.Examination = quorum.Examination{
			Product: "redis", Version: "7.0.15", RunID: fmt.Sprintf("run-%d", i), Role: "master",
			Policy: "noeviction", AppendOnly: true, Fsync: "always", MaxMemory: 100 << 20, Used: 10 << 20,
		}
		x.nodes = append(x.nodes, n)
		x.rtts = append(x.rtts, time.Millisecond)
		x.guards = append(x.guards, NodeGuard{quorum.NodeGuard{Node: name, GuardState: quorum.GuardState{Open: true, MaxTTL: x.MaxTTL}}, Voting})
		x.states = append(x.states, quorum.NodeState{Name: name, Clock: quorum.ClockState{
			Known: true, OffsetError: time.Millisecond / 2, RateError: 0.001,
		}})
	}
	return x
}

// A change is what a case of TestReport_FindsProblemsOfIndependentServers changes: the whole fleet, or its second node.
type change struct {
	*observations
	*quorum.NodeExamination
	clock *quorum.ClockState
}

func TestReport_FindsProblemsOfIndependentServers(t *testing.T) {
	refused := quorum.Answer{Err: &quorum.NodeError{Node: "10.0.0.2:6379", Code: "NOPERM", Err: errors.New("NOPERM no")}}
	tests := map[string]struct {
		change func(x change)
		want   string // the severity, code and node of each finding
	}{
		"healthy nodes": {func(change) {}, "[]"},
		"a node that does not answer": {func(x change) {
			x.Told, x.Tried, x.Plain, x.Err, *x.clock = false, refused, refused, errors.New("gone"), quorum.ClockState{}
			x.Examination = quorum.Examination{}
		}, "[fault silent 2]"},
		"too few nodes that answer": {func(x change) {
			for i := range 3 {
				x.nodes[i].Tried = refused
			}
		}, "[fault silent 1 fault silent 2 fault silent 3 fault no-quorum 0]"},
		"a user without the rights for tokens": {func(x change) { x.Tried, x.Plain = refused, quorum.Answer{Verdict: quorum.Mine} }, "[fault rights 2]"},
		"a node that cannot renew":             {func(x change) { x.Survey.RenewErr = refused.Err }, "[warning renewal 2]"},
		"a majority that cannot release": {func(x change) {
			for i := range 3 {
				x.nodes[i].Survey.ReleaseErr = refused.Err
			}
		}, "[fault release 1 fault release 2 fault release 3]"},
		"a user that cannot end a quarantine": {func(x change) { x.Survey.Primary.Denied = []string{"+hdel"} }, "[warning rights 2]"},
		"a node that has never voted":         {quarantined(1, NeverVoted, time.Second), "[warning never-voted 1]"},
		"new nodes whose quarantine is over":  {quarantined(3, NeverVoted, 0), "[note due 1 note due 2 note due 3]"},
		"a node that has restarted":           {quarantined(1, Restarted, time.Second), "[warning restarted 1]"},
		"a node that has lost its data":       {quarantined(1, DataLost, quorum.NoExpiry), "[warning data-lost 1]"},
		"a majority in quarantine":            {quarantined(3, Restarted, time.Second), "[fault quarantine 0 warning restarted 1 warning restarted 2 warning restarted 3]"},
		"a node of another fleet": {func(x change) {
			x.guards[1] = NodeGuard{NodeGuard: quorum.NodeGuard{Err: &quorum.NodeError{Err: &quorum.FleetError{Size: 3, Mine: 5}}}}
		}, "[fault fleet 2]"},
		"a node on which the restart guard fails": {func(x change) {
			x.guards[1] = NodeGuard{NodeGuard: quorum.NodeGuard{Err: &quorum.NodeError{Err: errors.New("NOPERM no")}}}
		}, "[fault guard 2]"},
		"another client with longer leases":              {func(x change) { x.guards[0].MaxTTL = time.Hour }, "[warning max-ttl 0]"},
		"no guard":                                       {func(x change) { x.guards = nil }, "[warning guard-off 0]"},
		"a replica":                                      {func(x change) { x.Role = "slave" }, "[fault replica 2]"},
		"a node of a cluster":                            {func(x change) { x.Cluster = true }, "[fault cluster 2]"},
		"a master with replicas":                         {func(x change) { x.Replicas = 2 }, "[warning replicas 2]"},
		"eviction":                                       {func(x change) { x.Policy = "allkeys-lru" }, "[fault eviction 2]"},
		"eviction without a limit":                       {func(x change) { x.Policy, x.MaxMemory = "allkeys-lru", 0 }, "[warning eviction 2]"},
		"memory that is nearly used up":                  {func(x change) { x.Used = 90 << 20 }, "[warning memory 2]"},
		"memory for few names":                           {func(x change) { x.nodes[1].MaxMemory, x.nodes[1].Used = 9<<20, 1<<20 }, "[note names 2]"},
		"no append-only file":                            {func(x change) { x.AppendOnly = false }, "[note persistence 2]"},
		"appendfsync everysec":                           {func(x change) { x.Fsync = "everysec" }, "[note persistence 2]"},
		"no fsync during rewrites":                       {func(x change) { x.LazyRewrites = true }, "[note persistence 2]"},
		"no fsync during rewrites, and no restart guard": {func(x change) { x.LazyRewrites, x.Unguarded = true, true }, "[warning persistence 2]"},
		"exposed without a password":                     {func(x change) { x.Exposed, x.NoLogin = true, true }, "[warning no-password 2]"},
		"on loopback without a password":                 {func(x change) { x.NoLogin = true }, "[]"},
		"exposed without TLS":                            {func(x change) { x.Exposed, x.PlainLogin = true, true }, "[warning no-tls 2]"},
		"on loopback without TLS":                        {func(x change) { x.PlainLogin = true }, "[]"},
		"an old server":                                  {func(x change) { x.Version = "4.0.9" }, "[fault version 2]"},
		"a two-digit major version":                      {func(x change) { x.Version = "10.1" }, "[]"},
		"a user without CONFIG":                          {func(x change) { x.Fsync, x.Refused = "", []string{"CONFIG GET"} }, "[note persistence 2 note rights 2]"},
		"a user without INFO":                            {func(x change) { x.Examination = quorum.Examination{Fsync: "always", Refused: []string{"INFO"}} }, "[note rights 2]"},
		"a clock that is two percent fast":               {func(x change) { x.clock.Rate, x.clock.Steps = 0.02, 9 }, "[fault clock-rate 2]"},
		"a fast clock within the margin of error":        {func(x change) { x.clock.Rate, x.clock.RateError = 0.02, 0.016 }, "[]"},
		"a clock close to the allowed drift":             {func(x change) { x.clock.Rate = 0.008 }, "[warning clock-rate 2]"},
		"a clock that is two percent slow":               {func(x change) { x.clock.Rate = -0.02 }, "[warning clock-rate 2]"},
		"an unknown clock rate":                          {func(x change) { x.clock.RateError = math.Inf(1) }, "[]"},
		"a clock that has jumped":                        {func(x change) { x.clock.Steps = 1 }, "[fault clock-step 2]"},
		"a node with a clock offset":                     {func(x change) { x.clock.Offset = -time.Minute }, "[warning clock-offset 2]"},
		"a client with a clock offset":                   {func(x change) { shift(x.observations, time.Hour) }, "[warning clock-offset 0]"},
		"a round trip above the timeout":                 {func(x change) { x.rtts[1] = time.Second }, "[fault latency 2]"},
		"a round trip above half the timeout":            {func(x change) { x.rtts[1] = 300 * time.Millisecond }, "[warning latency 2]"},
		"one server behind two nodes":                    {func(x change) { x.RunID = "run-0" }, "[fault twice 2]"},
		"an even number of nodes":                        {func(x change) { x.nodes, x.rtts, x.states = x.nodes[:4], x.rtts[:4], x.states[:4] }, "[note size 0]"},
		"a majority on one host": {func(x change) {
			for i := range 3 {
				x.nodes[i].Node = fmt.Sprintf("10.0.0.1:%d", 6379+i)
			}
		}, "[note one-host 0]"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			x := healthy()
			names := []string{""}
			for _, n := range x.nodes {
				names = append(names, n.Node)
			}
			tc.change(change{&x, &x.nodes[1], &x.states[1].Clock})
			got := []string{}
			for _, f := range x.report().Findings {
				got = append(got, fmt.Sprintf("%v %s %d", f.Severity, f.Code, slices.Index(names, f.Node)))
				if f.Found == "" || f.Risk == "" || f.Fix == "" {
					t.Errorf("finding %q has an empty text: %v", f.Code, f)
				}
			}
			if fmt.Sprint(got) != tc.want {
				t.Errorf("findings %v, want %v", got, tc.want)
			}
		})
	}
}

// quarantined returns a change that puts the first nodes in quarantine.
func quarantined(nodes int, why VotingState, left time.Duration) func(change) {
	return func(x change) {
		for i := range nodes {
			x.guards[i].Open, x.guards[i].State, x.guards[i].Left = false, why, left
		}
	}
}

func TestReport_StatesQuarantineLength(t *testing.T) {
	for _, tc := range []struct {
		left time.Duration
		want string
	}{{12340 * time.Millisecond, "for another 12s"}, {quorum.NoExpiry, "until you run redlock bootstrap --force"}} {
		if got := timeLeft(tc.left); got != tc.want {
			t.Errorf("%v is %q, want %q", tc.left, got, tc.want)
		}
	}
	x := healthy()
	x.guards[3].MaxTTL = time.Minute
	if got, want := x.report().Spacing, 66*time.Second; got != want {
		t.Errorf("spacing %v, want %v, from the longest MaxTTL that a node stores", got, want)
	}
}

func shift(x *observations, by time.Duration) {
	for i := range x.states {
		x.states[i].Clock.Offset += by
	}
}

// The finding names the command that lowers MaxTTL, and says if a client has raised the value again.
func TestReport_SaysHowToLowerMaxTTL(t *testing.T) {
	x := healthy()
	x.guards[3].MaxTTL = 10 * time.Minute
	for lowered, want := range map[time.Duration]string{
		0: "the nodes remember a MaxTTL of 10m0s", 30 * time.Second: "to 10m0s again after it was lowered to 30s",
	} {
		x.guards[3].Lowered = lowered
		if f := x.sameMaxTTL(); len(f) != 1 || !strings.Contains(f[0].Found, want) ||
			!strings.Contains(f[0].Risk, "in quarantine for 10m6s") || !strings.Contains(f[0].Fix, "redlock lower-ttl --max-ttl 30s") {
			t.Errorf("lowered to %v: %v, want %q, and how to lower it", lowered, f, want)
		}
	}
}

func TestSpacing_CoversQuarantineAndMargin(t *testing.T) {
	x := observations{Check: Check{MaxTTL: 10 * time.Second, Drift: clock.Drift{Rate: 0.1, Step: time.Second}}}
	if got, want := x.spacing(), 17*time.Second; got != want {
		t.Errorf("spacing %v, want %v: MaxTTL, its drift, the step and five seconds", got, want)
	}
}

func TestUntilQuorum_ReturnsTimeUntilEnoughNodesVote(t *testing.T) {
	open, silent := NodeGuard{State: Voting}, NodeGuard{}
	quarantined := func(left time.Duration) NodeGuard { return NodeGuard{quorum.NodeGuard{Left: left}, Restarted} }
	tests := map[string]struct {
		guards              []NodeGuard
		left                time.Duration
		quarantined, failed int
	}{
		"all vote":                {guards: []NodeGuard{open, open, open}},
		"one in quarantine":       {guards: []NodeGuard{open, quarantined(5), open}},
		"two in quarantine":       {guards: []NodeGuard{open, quarantined(5), quarantined(3)}, left: 3, quarantined: 2},
		"all in quarantine":       {guards: []NodeGuard{quarantined(7), quarantined(5), quarantined(3)}, left: 5, quarantined: 3},
		"one waits for Bootstrap": {guards: []NodeGuard{quarantined(quorum.NoExpiry), quarantined(5), quarantined(3)}, left: 5, quarantined: 3},
		"two wait for Bootstrap":  {guards: []NodeGuard{quarantined(quorum.NoExpiry), quarantined(quorum.NoExpiry), quarantined(3)}, left: quorum.NoExpiry, quarantined: 3},
		"too many do not answer":  {guards: []NodeGuard{silent, silent, quarantined(3)}, failed: 2},
		"one does not answer":     {guards: []NodeGuard{silent, open, quarantined(3)}, left: 3, quarantined: 1, failed: 1},
		"there is no guard":       {},
	}
	for sentence, tc := range tests {
		need := 2
		if len(tc.guards) == 0 {
			need = 0
		}
		left, quarantined, failed := UntilQuorum(tc.guards, need)
		if left != tc.left || len(quarantined) != tc.quarantined || len(failed) != tc.failed {
			t.Errorf("%s: %v, %v, %v; want %+v", sentence, left, quarantined, failed, tc)
		}
	}
}

// A reply stands for an error reply that has no code, as some proxies send them.
type reply string

func (r reply) Error() string { return string(r) }
func (reply) RedisError()     {}

func TestReport_NeverTakesErrorReplyForUnreachableServer(t *testing.T) {
	for _, err := range []error{&quorum.NodeError{Code: "NEWCODE", Err: errors.New("NEWCODE no")}, &quorum.NodeError{Err: reply("no backend")}} {
		x := healthy()
		x.nodes[0].Tried = quorum.Answer{Err: err}
		if f := x.report().Findings[0]; !strings.HasPrefix(f.Found, "replies with an error") || strings.Contains(f.Fix, "check that the server") {
			t.Errorf("the finding for %v is %+v", err, f)
		}
	}
}

func TestReport_SaysThatWritableReplicaGrantsLocks(t *testing.T) {
	x := healthy()
	x.nodes[0].Role = "slave"
	if f := x.report().Findings[0]; !strings.Contains(f.Risk, "two clients") {
		t.Errorf("the finding is %+v, want the risk of two holders", f)
	}
}

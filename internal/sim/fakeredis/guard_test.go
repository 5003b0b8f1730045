package fakeredis_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

// The scripts for the restart guard, for reconfiguring the node list and for lowering MaxTTL have the same effect on the
// fake as on a real server. In the steps, RUN and BORN stand for the run ID and start time that guard.lua last returned.
func TestGuardScripts_MatchRealServer(t *testing.T) {
	steps := []string{
		"guard cfg 3 1000 l",
		"guard cfg 3 1000 -",
		"guard cfg 5 1000 -",
		"acquire/g job 1 RUN",
		"guard cfg 3 1000 - RUN 1 0 50", // a start time that does not match the server's
		"guard cfg 3 1000 - RUN BORN 0 50",
		"acquire/g job 1 RUN",
		"acquire/ng numbered 1 RUN",
		"acquire/i other 1 RUN",
		"acquire/i another 1 elsewhere",
		"guard cfg:mine 3 60000 o",
		"lower look 1000",
		"lower begin 1000",
		"lower finish 1000 0",
		"lower finish 60000 0",
		"reconfigure look new",
		"reconfigure count new",
		"reconfigure drain new",
		"acquire/g job 1 RUN",
		"guard cfg 3 1000 o",
		"reconfigure count new",
		"reconfigure settle new 5 0 700 cfg:yours",
		"reconfigure settle new 5 60000000 700 cfg:yours",
		"lower begin 1",
		"reconfigure look new",
		"guard cfg:yours 5 1000 o",
		"guard cfg:ours 3 1000 o",
	}
	addr := quorumtest.RedisServer(t).Addr()
	d := newServerPair(t, addr)
	d.begin("2")
	ours, theirs := &guardClient{respConn: d.ours, scripts: scripts(t)}, &guardClient{respConn: d.theirs, scripts: scripts(t)}
	for _, step := range steps {
		if got, want := ours.take(t, step), theirs.take(t, step); got != want {
			t.Errorf("%s = %s, on a real server %s", step, got, want)
		}
		if got, want := ours.meta(t), theirs.meta(t); got != want {
			t.Errorf("after %s the state is\n%s, on a real server\n%s", step, got, want)
		}
	}
}

// guardClient is a client of one server that remembers the last reply of guard.lua.
type guardClient struct {
	*respConn
	scripts   map[string]string
	run, born string
}

// times lists, for each script, the positions in its reply that contain a time or a duration.
var times = map[string][]int{"batch": {0, 1}, "guard": {1, 2, 7, 8}, "lower": {1}, "reconfigure": {1, 5, 6}}

// take calls the script that a step names, and returns the reply with placeholders for times and run IDs.
func (g *guardClient) take(t *testing.T, step string) string {
	t.Helper()
	name, rest, _ := strings.Cut(step, " ")
	args := strings.Fields(strings.NewReplacer("RUN", g.run, "BORN", g.born).Replace(rest))
	if strings.HasPrefix(name, "acquire") {
		more := []string{"2000", args[2], "7"}
		args = append(batch(operation{name, args[0], args[1], "60000", "0"}), more...)
		name = "batch"
	} else {
		args = append([]string{"1", "redlock:meta"}, args...)
	}
	reply := g.do(t, append([]string{"EVAL", g.scripts[name]}, args...)...)
	if name == "guard" && len(reply.list) > 2 {
		g.run, g.born = reply.list[0].text, reply.list[1].text
	}
	if name == "batch" && reply.kind == '$' {
		reply.text = "time"
	}
	for _, i := range times[name] {
		if i < len(reply.list) && reply.list[i].text != "-1" {
			reply.list[i].text = "time"
		}
	}
	if name == "reconfigure" {
		slices.SortFunc(reply.list[7:], func(a, b value) int { return strings.Compare(a.String(), b.String()) })
	}
	return strings.NewReplacer(g.run, "RUN", g.born, "BORN").Replace(reply.String())
}

// meta returns the guard's state on the server.
func (g *guardClient) meta(t *testing.T) string {
	t.Helper()
	var fields []string
	list := g.do(t, "HGETALL", "redlock:meta").list
	for i := 0; i+1 < len(list); i += 2 {
		name, value := list[i].text, strings.ReplaceAll(list[i+1].text, g.run, "RUN")
		if slices.Contains([]string{"born", "since", "counted", "period"}, name) {
			value = "time"
		}
		fields = append(fields, name+"="+value)
	}
	slices.Sort(fields)
	return strings.Join(fields, " ")
}

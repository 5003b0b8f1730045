package redisnode_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lua"
)

// These tests run term.lua on a real server, but with fake INFO and TIME replies. replication_facts_test.go checks that
// real servers report what these tests supply. A term is a period in which one primary has kept a majority of its group; a
// new term starts a quarantine. A canary is a write that replicas acknowledge to prove that they stayed attached.

const (
	metaKey = "redlock:meta"
	// suppliedInfo is Lua code to prepend to a script. It replaces the reply to every INFO call with ARGV[3], and the
	// seconds in the reply to TIME with ARGV[4].
	suppliedInfo = `local function supply(command, ...)
  if command == 'INFO' then return ARGV[3] elseif command == 'TIME' then return {ARGV[4], '0'} end
  return redis.call(command, ...)
end
local redis = {call = supply, pcall = supply}
`
	// canaryOffset is the primary's replication offset in all these tests.
	canaryOffset = 1000
)

// The following functions build a replica's line in INFO replication. The port identifies the replica.
func inState(port int, state string, offset, lag int) string {
	return fmt.Sprintf("ip=10.0.0.1,port=%d,state=%s,offset=%d,lag=%d", port, state, offset, lag)
}
func upToDate(port int) string     { return inState(port, "online", canaryOffset, 0) }
func pastCanary(port int) string   { return inState(port, "online", canaryOffset+1, 0) }
func loading(port int) string      { return inState(port, "online", 0, 0) }
func silent(port int) string       { return inState(port, "online", canaryOffset, 4) }
func awaitsBgsave(port int) string { return inState(port, "wait_bgsave", 0, 0) }

// A scriptedPrimary calls term.lua with the INFO that a test describes.
type scriptedPrimary struct {
	t        *testing.T
	client   *redis.Client
	declared int
	observer bool
	// staysClosed keeps check from ending a quarantine.
	staysClosed bool
	now         time.Duration
	fields      map[string]any
}

// A termReply is a reply of term.lua, and whether the call has started a quarantine.
type termReply struct {
	quorum.Term
	needed, online, members int64
	repeats                 int64
	quarantined             bool
}

// newScriptedPrimary returns a primary that is out of quarantine. Its replicas are up to date, and have the ports 1, 2 and
// so on.
func newScriptedPrimary(t *testing.T, client *redis.Client, replicas int, version string) *scriptedPrimary {
	t.Helper()
	testkit.Must(t, client.Del(t.Context(), metaKey).Err())
	p := &scriptedPrimary{t: t, client: client, declared: replicas, now: time.Hour, fields: map[string]any{
		"redis_version": version, "run_id": "run1", "uptime_in_seconds": 100, "role": "master", "master_replid": "id1",
		"master_replid2": 0, "master_repl_offset": canaryOffset, "sync_full": 10, "sync_partial_ok": 10, "evicted_keys": 5,
		"total_forks": 10, "rdb_bgsave_in_progress": 0,
	}}
	var links []string
	for port := range replicas {
		links = append(links, upToDate(port+1))
	}
	if got := p.check(links...).Cause; got != quorum.TermFirstUse {
		t.Fatalf("the first term has the cause %v", got)
	}
	return p
}

func (p *scriptedPrimary) add(field string, n int) { p.fields[field] = p.fields[field].(int) + n }

// check calls the script while INFO lists the given links, and then ends any quarantine.
func (p *scriptedPrimary) check(links ...string) termReply {
	p.t.Helper()
	var info strings.Builder
	for name, value := range p.fields {
		fmt.Fprintf(&info, "\r\n%s:%v", name, value)
	}
	for i, link := range links {
		fmt.Fprintf(&info, "\r\nslave%d:%s", i, link)
	}
	ctx := p.t.Context()
	r, err := p.client.Eval(ctx, suppliedInfo+lua.Term.Source, []string{metaKey},
		p.declared, p.observer, info.String()+"\r\n", int(p.now.Seconds())).Slice()
	testkit.Must(p.t, err)
	quarantined := p.stored()["open"] != "yes"
	if !p.staysClosed {
		testkit.Must(p.t, p.client.HSet(ctx, metaKey, "open", "yes").Err())
	}
	n := func(i int) int64 { return r[i].(int64) }
	return termReply{
		Term: quorum.Term{
			ID: r[0].(string), Cause: quorum.TermCause(n(5)), Pending: quorum.TermCause(n(6)), Avoidable: n(7) == 1,
			RestartedBy: quorum.TermCause(n(10)),
		},
		needed: n(1), online: n(2), members: n(3), repeats: n(8), quarantined: quarantined,
	}
}

func (p *scriptedPrimary) stored() map[string]string {
	p.t.Helper()
	fields, err := p.client.HGetAll(p.t.Context(), metaKey).Result()
	testkit.Must(p.t, err)
	return fields
}

// What a call of term.lua can decide.
const (
	continues    = "the term continues"
	awaitsCanary = "a canary is pending"
	begins       = "a term begins"
)

func (p *scriptedPrimary) want(want string, links ...string) termReply {
	p.t.Helper()
	r, got := p.check(links...), continues
	switch {
	case r.quarantined:
		got = begins
	case r.Pending != quorum.NoTermCause:
		got = awaitsCanary
	}
	if got != want {
		p.t.Fatalf("with the links %q, %s; want: %s", links, got, want)
	}
	return r
}

// promote simulates a failover: the server is now a promoted replica.
func (p *scriptedPrimary) promote() {
	maps.Copy(p.fields, map[string]any{"run_id": "run2", "master_replid": "id2", "master_replid2": "id1"})
}

func TestTermScript_ReconnectionAvoidsQuarantineIfMajorityStayedAttached(t *testing.T) {
	t.Parallel()
	_, client, _ := serve(t)
	type links = []string
	const redis7, redis8 = "7.2.4", "8.0.2"
	for name, tc := range map[string]struct {
		replicas             int
		version              string
		full, partial, forks int
		// links are the replicas that INFO lists in the first call of the script, and later are those in the second call. If
		// later is nil, the first call must begin a new term.
		links, later links
		want         string
	}{
		"one of two reconnects":          {2, redis7, 0, 1, 0, links{upToDate(2), loading(1)}, links{pastCanary(2), loading(1)}, continues},
		"one of two restarts":            {2, redis7, 1, 0, 1, links{upToDate(1), loading(2)}, links{pastCanary(1), loading(2)}, continues},
		"a backup of a pair":             {1, redis7, 1, 0, 0, links{upToDate(1), awaitsBgsave(0)}, links{pastCanary(1), awaitsBgsave(0)}, continues},
		"a dead replica is replaced":     {2, redis7, 1, 0, 1, links{silent(1), upToDate(2), loading(3)}, links{silent(1), pastCanary(2), loading(3)}, continues},
		"two of three stay":              {3, redis7, 0, 1, 0, links{upToDate(1), upToDate(2), upToDate(3)}, links{pastCanary(1), pastCanary(2), upToDate(3)}, continues},
		"one of three acknowledges":      {3, redis7, 0, 1, 0, links{upToDate(1), upToDate(2), upToDate(3)}, links{pastCanary(1), upToDate(2), pastCanary(3)}, awaitsCanary},
		"only the new link acknowledges": {2, redis7, 0, 1, 0, links{upToDate(1), upToDate(2)}, links{upToDate(1), pastCanary(2)}, awaitsCanary},
		"the old link leaves":            {2, redis7, 0, 1, 0, links{upToDate(1), upToDate(2)}, links{pastCanary(2)}, begins},

		"both reconnect":                        {replicas: 2, version: redis7, full: 1, partial: 1, links: links{upToDate(1), upToDate(2)}},
		"one of three stays":                    {replicas: 3, version: redis7, partial: 2, links: links{upToDate(1), upToDate(2), upToDate(3)}},
		"the only replica reconnects":           {replicas: 1, version: redis7, partial: 1, links: links{upToDate(1)}},
		"the old link has a newer one":          {replicas: 1, version: redis7, full: 1, links: links{upToDate(1), awaitsBgsave(1)}},
		"the old link is silent":                {replicas: 2, version: redis7, partial: 1, links: links{silent(1), upToDate(2)}},
		"too many replicas":                     {replicas: 1, version: redis7, partial: 1, links: links{upToDate(1), upToDate(2)}},
		"no replicas are declared":              {replicas: 0, version: redis7, full: 1, links: links{awaitsBgsave(0)}},
		"one counter falls and the other rises": {replicas: 2, version: redis7, full: -1, partial: 2, links: links{upToDate(1), upToDate(2)}},
		"a link has no offset":                  {replicas: 2, version: redis7, partial: 1, links: links{upToDate(1), "ip=a,port=2,state=online,lag=0"}},
		"a link has no lag":                     {replicas: 2, version: redis7, partial: 1, links: links{upToDate(1), "ip=a,port=2,state=online,offset=1"}},

		"Redis 8: a replica awaits its snapshot":          {2, redis8, 1, 0, 0, links{upToDate(1), awaitsBgsave(2)}, links{pastCanary(1), awaitsBgsave(2)}, continues},
		"Redis 8: a replica has got its snapshot":         {2, redis8, 1, 0, 1, links{upToDate(1), loading(2)}, links{pastCanary(1), loading(2)}, continues},
		"Redis 8: an uncounted link after a partial sync": {replicas: 2, version: redis8, partial: 1, links: links{upToDate(1), awaitsBgsave(2)}},
		"Redis 8: an uncounted link after a full sync":    {replicas: 2, version: redis8, full: 1, forks: 1, links: links{upToDate(1), awaitsBgsave(2)}},
	} {
		t.Run(name, func(t *testing.T) {
			p := newScriptedPrimary(t, client, tc.replicas, tc.version)
			p.add("sync_full", tc.full)
			p.add("sync_partial_ok", tc.partial)
			p.add("total_forks", tc.forks)
			if tc.later == nil {
				p.want(begins, tc.links...)
				return
			}
			p.want(awaitsCanary, tc.links...)
			p.want(tc.want, tc.later...)
		})
	}
}

func TestTermScript_ReconnectionStartsQuarantineUnlessOldReplicaAcksCanaryWrite(t *testing.T) {
	t.Parallel()
	_, client, _ := serve(t)
	for name, test := range map[string]func(*scriptedPrimary){
		"times out": func(p *scriptedPrimary) {
			p.now += 2 * time.Second
			p.want(awaitsCanary, upToDate(1), pastCanary(2))
			p.now += time.Second
			p.want(begins, upToDate(1), pastCanary(2))
		},
		"is verified by a much later client": func(p *scriptedPrimary) {
			p.now += time.Hour
			p.want(continues, pastCanary(1), pastCanary(2))
		},
		"does not cover a later link": func(p *scriptedPrimary) {
			p.add("sync_full", 1)
			p.fields["master_repl_offset"] = canaryOffset + 1
			p.want(awaitsCanary, pastCanary(1), pastCanary(2), awaitsBgsave(0))
			p.want(awaitsCanary, pastCanary(1), pastCanary(2), awaitsBgsave(0))
		},
		"does not cover an eviction": func(p *scriptedPrimary) {
			p.add("evicted_keys", 1)
			p.want(begins, pastCanary(1), pastCanary(2))
		},
		"makes the new link old": func(p *scriptedPrimary) {
			p.want(continues, pastCanary(1), upToDate(2))
			p.add("sync_partial_ok", 1)
			p.want(awaitsCanary, upToDate(2), upToDate(1))
			p.want(continues, pastCanary(2), upToDate(1))
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := newScriptedPrimary(t, client, 2, "7.0.15")
			p.add("sync_partial_ok", 1)
			p.want(awaitsCanary, upToDate(1), upToDate(2))
			test(p)
		})
	}
}

// Redis 8 can list a new replica in the state wait_bgsave before the sync counters include it. term.lua uses total_forks to
// tell whether such a replica has been counted. However, a replica can join a snapshot that is already running, and so get
// past wait_bgsave without another fork. The script may therefore trust only a fork count that it stored while no snapshot
// was running.
func TestTermScript_OnRedis8IgnoresForkCountReadDuringSnapshot(t *testing.T) {
	t.Parallel()
	_, client, _ := serve(t)
	for endSeen, want := range map[bool]string{false: begins, true: awaitsCanary} {
		p := newScriptedPrimary(t, client, 2, "8.0.2")
		p.add("total_forks", 1)
		p.fields["rdb_bgsave_in_progress"] = 1
		p.now += time.Second
		p.want(continues, upToDate(1))
		if p.fields["rdb_bgsave_in_progress"] = 0; endSeen {
			p.want(continues, upToDate(1))
		}
		p.add("sync_full", 1)
		p.want(want, upToDate(1), awaitsBgsave(2))
	}
}

func TestTermScript_CountsUnresponsiveReplicasAsMembersOnlyIfTheyCouldConfirmLocks(t *testing.T) {
	t.Parallel()
	_, client, _ := serve(t)
	for name, tc := range map[string]struct {
		replicas        int
		links           []string
		online, members int64
	}{
		"one silent replica of a trio":  {2, []string{upToDate(1), silent(2), loading(3)}, 3, 2},
		"two silent replicas of a trio": {2, []string{upToDate(1), silent(2), silent(3)}, 3, 3},
		"a silent replica of a pair":    {1, []string{silent(1), upToDate(2)}, 2, 2},
		"a loading replica":             {2, []string{upToDate(1), upToDate(2), loading(3)}, 3, 3},
		"a lag of three seconds":        {2, []string{upToDate(1), inState(2, "online", 1, 3), upToDate(3)}, 3, 3},
		"a half-open link":              {2, []string{silent(1), silent(2), upToDate(1), upToDate(3)}, 3, 2},
		"a replica without a snapshot":  {1, []string{upToDate(1), awaitsBgsave(2)}, 1, 1},
	} {
		if r := newScriptedPrimary(t, client, tc.replicas, "7.0.15").check(tc.links...); r.online != tc.online || r.members != tc.members {
			t.Errorf("%s: %d are online and %d are members, want %d and %d", name, r.online, r.members, tc.online, tc.members)
		}
	}
}

func TestTermScript_PromotedReplicaNeedsNoAcksUntilItsOwnReplicaHasSynced(t *testing.T) {
	t.Parallel()
	_, client, _ := serve(t)
	for _, first := range []string{upToDate(1), silent(1)} {
		p := newScriptedPrimary(t, client, 1, "7.0.15")
		wantNeeded := func(want int64, decision string, links ...string) {
			t.Helper()
			if got := p.want(decision, links...).needed; got != want {
				t.Errorf("with the links %q, %d replicas must confirm, want %d", links, got, want)
			}
		}
		p.promote()
		wantNeeded(0, begins)
		p.add("sync_full", 1)
		wantNeeded(0, continues, loading(1))
		wantNeeded(0, continues) // the replica has died while it was loading
		p.add("sync_full", 1)
		wantNeeded(1, continues, first)

		wantNeeded(1, continues, silent(1))
		wantNeeded(1, continues)
		p.add("sync_full", 1)
		wantNeeded(1, begins, loading(1))
	}
}

func TestTermScript_ReadOnlyObserverReportsSameQuarantineCauseAsClient(t *testing.T) {
	t.Parallel()
	_, client, _ := serve(t)
	for want, event := range map[quorum.TermCause]func(*scriptedPrimary){
		quorum.TermFirstUse:        func(p *scriptedPrimary) { testkit.Must(t, client.HDel(p.t.Context(), metaKey, "replid").Err()) },
		quorum.TermNewPrimary:      (*scriptedPrimary).promote,
		quorum.TermEviction:        func(p *scriptedPrimary) { p.add("evicted_keys", 1) },
		quorum.TermReconnection:    func(p *scriptedPrimary) { p.add("sync_partial_ok", 2) },
		quorum.TermStatisticsReset: func(p *scriptedPrimary) { p.fields["sync_full"] = 0 },
	} {
		p := newScriptedPrimary(t, client, 2, "7.0.15")
		event(p)
		before := p.stored()
		p.observer = true
		if r := p.check(upToDate(1), upToDate(2)); r.Pending != want || r.Avoidable || r.quarantined {
			t.Errorf("the observer sees %+v, want the pending cause %v", r.Term, want)
		}
		if after := p.stored(); !maps.Equal(before, after) {
			t.Errorf("%v: the observer has changed %v to %v", want, before, after)
		}
		p.observer = false
		p.want(begins, upToDate(1), upToDate(2))
		if r := p.want(continues, upToDate(1), upToDate(2)); r.Cause != want || !strings.HasSuffix(p.stored()["cause"], " "+want.String()) {
			t.Errorf("the term has the cause %v, stored as %q, want %v", r.Cause, p.stored()["cause"], want)
		}
	}
}

func TestTermScript_ReadOnlyObserverWritesNothingAfterReplicaReconnects(t *testing.T) {
	t.Parallel()
	_, client, _ := serve(t)
	p := newScriptedPrimary(t, client, 2, "7.0.15")
	before := p.stored()
	p.add("sync_partial_ok", 1)
	p.observer = true
	if r := p.check(upToDate(1), upToDate(2)); r.Pending != quorum.TermReconnection || !r.Avoidable {
		t.Errorf("the observer sees %+v, want a reconnection that probably needs no quarantine", r.Term)
	}
	if after := p.stored(); !maps.Equal(before, after) {
		t.Errorf("the observer has changed %v to %v", before, after)
	}
}

// An observer is normally read-only, but it does write to a primary that was never opened. Even there, it must not accept a
// pending canary as acknowledged. The observer may have declared fewer replicas than the group has, and would then take too
// few acknowledgements for a majority.
func TestTermScript_ObserverRestartsQuarantineInsteadOfAcceptingReplicaAcks(t *testing.T) {
	t.Parallel()
	_, client, _ := serve(t)
	p := newScriptedPrimary(t, client, 4, "7.0.15")
	p.add("sync_partial_ok", 1)
	p.want(awaitsCanary, upToDate(1), upToDate(2), upToDate(3))
	testkit.Must(t, client.HDel(t.Context(), metaKey, "open").Err())
	born := p.stored()["born"]
	p.observer, p.declared, p.now = true, 2, p.now+time.Second
	if p.check(pastCanary(1), upToDate(3)); p.stored()["born"] == born {
		t.Error("the quarantine's start is unchanged, want it restarted")
	}
}

func TestTermScript_ReportsCauseOfLastQuarantineUntilNextOneBegins(t *testing.T) {
	t.Parallel()
	_, client, _ := serve(t)
	p := newScriptedPrimary(t, client, 2, "7.0.15")
	p.add("sync_partial_ok", 1)
	p.want(awaitsCanary, upToDate(1), upToDate(2))
	p.want(continues, pastCanary(1), upToDate(2))
	if got := p.want(continues, pastCanary(1), upToDate(2)).Cause; got != quorum.TermFirstUse {
		t.Errorf("after a harmless reconnection, the cause is %v", got)
	}
	p.add("evicted_keys", 1)
	// Simulate a client of an older version, which begins a new term without storing its cause.
	testkit.Must(t, client.HSet(t.Context(), metaKey, "evicted", p.fields["evicted_keys"]).Err())
	if got := p.want(continues, pastCanary(1), upToDate(2)).Cause; got != quorum.NoTermCause {
		t.Errorf("the term of an older client has the cause %v", got)
	}
}

func TestTermScript_CountsRepeatsOfOneCauseWithinTenMinutes(t *testing.T) {
	t.Parallel()
	_, client, _ := serve(t)
	p := newScriptedPrimary(t, client, 1, "7.0.15")
	for i, step := range []struct {
		after time.Duration
		// counter is the field of INFO that grows, or "".
		counter string
		want    int64
	}{
		{0, "evicted_keys", 1},
		{9 * time.Minute, "evicted_keys", 2},
		{9 * time.Minute, "evicted_keys", 3},
		{9 * time.Minute, "", 3},
		{2 * time.Minute, "", 0},
		{0, "evicted_keys", 1},
		{0, "sync_partial_ok", 1},
	} {
		if p.now += step.after; step.counter != "" {
			p.add(step.counter, 1)
		}
		if got := p.check(upToDate(1)).repeats; got != step.want {
			t.Errorf("step %d: repeats = %d, want %d", i, got, step.want)
		}
	}
}

func TestTermScript_KeepsCauseOfRunningQuarantineButRestartsIt(t *testing.T) {
	t.Parallel()
	_, client, _ := serve(t)
	p := newScriptedPrimary(t, client, 2, "7.0.15")
	testkit.Must(t, client.HSet(t.Context(), metaKey, "tmax", 30_000).Err())
	p.staysClosed = true
	p.promote()
	p.check()
	for i, step := range []struct {
		after              time.Duration
		counter            string
		cause, restartedBy quorum.TermCause
		repeats            int64
	}{
		{time.Second, "sync_partial_ok", quorum.TermNewPrimary, quorum.TermReconnection, 1},
		{29 * time.Second, "evicted_keys", quorum.TermNewPrimary, quorum.TermEviction, 1},
		{29 * time.Second, "evicted_keys", quorum.TermNewPrimary, quorum.TermEviction, 2},
		{time.Minute, "evicted_keys", quorum.TermEviction, quorum.NoTermCause, 3}, // the quarantine was over, though nobody had ended it
	} {
		p.now += step.after
		p.add(step.counter, 1)
		p.observer = true
		pending := p.check(upToDate(1)).Pending
		p.observer = false
		r := p.check(upToDate(1))
		if pending != step.cause || r.Cause != step.cause || r.RestartedBy != step.restartedBy || r.repeats != step.repeats {
			t.Errorf("step %d: the observer sees %v, and the client %+v, want %+v", i, pending, r, step)
		}
		if born := p.stored()["born"]; born != fmt.Sprint(p.now.Microseconds()) {
			t.Errorf("step %d: the quarantine began at %s, want %d", i, born, p.now.Microseconds())
		}
	}
}

// An observer's call of guard.lua closes a new primary before any client has begun its term.
func TestTermScript_DoesNotTakeObserversMarkForEarlierQuarantine(t *testing.T) {
	t.Parallel()
	_, client, _ := serve(t)
	p := newScriptedPrimary(t, client, 2, "7.0.15")
	p.promote()
	p.now += time.Second
	testkit.Must(t, client.HSet(t.Context(), metaKey, "open", 0, "born", p.now.Microseconds()).Err())
	if got := p.check(upToDate(1)).Cause; got != quorum.TermNewPrimary {
		t.Errorf("the cause is %v, want %v", got, quorum.TermNewPrimary)
	}
}

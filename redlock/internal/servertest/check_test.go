package servertest_test

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// runCheck opens a Locker on nodes and returns the report of its Check.
func runCheck(t *testing.T, nodes []*redis.Options, opts ...redlock.CheckOption) redlock.CheckReport {
	t.Helper()
	l, err := redlock.New(nodes)
	testkit.Must(t, err)
	defer l.Close()
	report, err := l.Check(t.Context(), opts...)
	testkit.Must(t, err)
	return report
}

// findingCodes returns the sorted severities and codes of the findings. It omits findings that the test machine causes: all
// servers run on one host, whose clock may be adjusted during the test.
func findingCodes(r redlock.CheckReport) []string {
	var list []string
	for _, f := range r.Findings {
		if f.Code != "one-host" && !strings.HasPrefix(f.Code, "clock-") {
			list = append(list, fmt.Sprint(f.Severity, " ", f.Code))
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// isVersion matches a server's product name and version, such as "valkey 9.1.2".
var isVersion = regexp.MustCompile(`^(redis|valkey) \d+\.\d+\.\d+$`)

func TestCheck_FindsNothingOnHealthyServers(t *testing.T) {
	t.Parallel()
	lab := newLab(t, 3, redisserver.WithPersistence())
	r, err := lab.direct().Check(t.Context())
	testkit.Must(t, err)
	if got := findingCodes(r); len(got) > 0 {
		t.Errorf("findings on healthy servers: %v", r.Findings)
	}
	for _, n := range r.Nodes {
		if n.Err != nil || n.Role != "master" || n.Persistence != "always" || !isVersion.MatchString(n.Version) || len(n.RunID) != 40 || n.RoundTrip <= 0 {
			t.Errorf("node report = %+v, want a master with persistence, a version, a run ID and a round-trip time", n)
		}
	}
	for i, admin := range lab.admin {
		keys, err := admin.Keys(t.Context(), "check:*").Result()
		if err != nil || len(keys) > 0 {
			t.Errorf("keys left on server %d: %v, error %v", i, keys, err)
		}
	}
}

func TestCheck_ReportsMisconfiguredServers(t *testing.T) {
	t.Parallel()
	start := func(config ...string) *redis.Options {
		server := quorumtest.RedisServer(t, redisserver.WithPersistence(), redisserver.WithConfig(config...))
		return &redis.Options{Addr: server.Addr()}
	}
	command := func(o *redis.Options, words ...any) {
		t.Helper()
		c := connect(t, o)
		testkit.Must(t, c.Do(t.Context(), words...).Err())
	}
	nodes := []*redis.Options{
		start("--maxmemory", "100mb", "--maxmemory-policy", "allkeys-lru"),
		start("--cluster-enabled", "yes"),
		start("--appendfsync", "everysec"),
		start(),
		start(),
	}
	for _, i := range []int{0, 2, 3} { // the cluster node accepts no writes, and node 4 becomes a replica
		open, err := redlock.New(nodes[i:i+1], redlock.WithNamespace("another"))
		testkit.Must(t, err)
		err = open.Bootstrap(t.Context())
		if err = errors.Join(err, open.Close()); err != nil {
			t.Fatal(err)
		}
	}
	command(nodes[4], "REPLICAOF", "127.0.0.1", "1")
	r := runCheck(t, append(nodes[:4:4], nodes[4]))
	want := []string{"fault cluster", "fault eviction", "fault replica", "fault silent", "note persistence"}
	if got := findingCodes(r); !slices.Equal(got, want) {
		t.Errorf("findings %v, want %v:\n%v", got, want, r.Findings)
	}
	if r.Worst() != redlock.Fault || r.Findings[0].Severity != redlock.Fault {
		t.Errorf("Worst() = %v and the first finding is a %v, want Fault for both", r.Worst(), r.Findings[0].Severity)
	}
	twice := runCheck(t, []*redis.Options{nodes[3], nodes[0], {Addr: strings.Replace(nodes[3].Addr, "127.0.0.1", "localhost", 1)}})
	if got := findingCodes(twice); !slices.Contains(got, "fault twice") {
		t.Errorf("findings for one server listed under two addresses = %v, want \"fault twice\"", got)
	}
}

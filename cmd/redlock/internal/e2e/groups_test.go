//go:build unix

package e2e

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/inspect"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
)

// A groupUser runs redlock with fixed environment variables. It fails the test if the output has the word "secret", which
// is part of all passwords, or a log line of go-redis.
type groupUser struct {
	*testing.T
	environ []string
}

func userOf(t *testing.T, urls ...string) groupUser {
	t.Helper()
	return groupUser{t, []string{"REDLOCK_NODES=" + strings.Join(urls, ",")}}
}

// says runs a command line, which must exit with code and print all texts, and returns its output.
func (u groupUser) says(line string, code int, texts ...string) string {
	u.Helper()
	stdout, stderr, got := start(u.T, u.environ, strings.Fields(line)...).end()
	out := stdout + stderr
	lacks := func(text string) bool { return !strings.Contains(out, text) }
	if got != code || slices.ContainsFunc(texts, lacks) || !lacks("secret") || !lacks("sentinel.go") {
		u.Fatalf("redlock %s: exit code %d, want %d and %q, without passwords and log lines\n%s", line, got, code, texts, out)
	}
	return out
}

// finds runs redlock doctor, which must exit with code and report all findings, each given as "severity code".
func (u groupUser) finds(flags string, code int, findings ...string) inspect.DoctorDocument {
	u.Helper()
	d := decoded[inspect.DoctorDocument](start(u.T, u.environ, strings.Fields("doctor --json --for 100ms --ttl 20s "+flags)...), code)
	for _, want := range findings {
		if !slices.ContainsFunc(d.Findings, func(f inspect.FindingDocument) bool { return f.Severity+" "+f.Code == want }) {
			u.Fatalf("doctor %s does not find %q:\n%v", flags, want, d)
		}
	}
	return d
}

// hold starts a process that holds the lock until its standard input is closed.
func (u groupUser) hold(name string) *process {
	u.Helper()
	p := start(u.T, u.environ, "run", "--ttl", "30s", "--wait", "1m", name, "--", "sh", "-c", "echo held; cat")
	p.line(p.stdout)
	return p
}

// usesAllCommands runs every command against a replicated group. data is the URL for --data, and name is the first node's
// name.
func (u groupUser) usesAllCommands(data, name string) {
	u.Helper()
	u.says("bootstrap --force --wait 30s", 0, name)
	u.says("doctor --for 100ms --ttl 20s", 0, name, "REPLICAS ONLINE")
	holder := u.hold("job")
	u.says("run --ttl 20s job -- true", cli.ExitNotAcquired)
	u.says("status job", 0, name, "held")
	u.says("list --json j*", 0, `"name": "job"`)
	u.says("release --force job", 0, "was released")
	holder.end()
	u.says("bench --for 1s --ttl 20s --callers 1 --clients 0 --json", 0, name)
	u.says("lower-ttl", 0, "a MaxTTL of 30s")
	u.says("restart --all", cli.ExitUsage, name+" is a replicated group")
	u.says("reconfigure --yes --to 127.0.0.1:1", cli.ExitUsage, name+" is a replicated group")
	u.says("queue list --data "+data, 0)
	g := startGateway(u.T, append(u.environ, "REDLOCK_DATA="+data), "--max-ttl", "30s")
	if g.ready.Nodes[0] != name || strings.Contains(g.ready.Data, "secret") {
		u.Errorf("the gateway reports %+v, want the node %s and no password", g.ready, name)
	}
	c := g.client(u.T, redis.Options{})
	wantSays(u.T, c, "LOCK.ACQUIRE served one 20000", "1")
	wantSays(u.T, c, "CACHE.SET user:1 value 20000", "OK")
}

// secureServer starts a server that requires the password "data-secret" and, on its TLS port, a client certificate. It also
// returns a client for the port without TLS.
func secureServer(t *testing.T, config ...string) (*quorumtest.SecureServer, *redis.Client) {
	t.Helper()
	s := quorumtest.TLSServer(t, redisserver.WithConfig(append(config, "--tls-auth-clients", "yes", "--requirepass", "data-secret",
		"--repl-diskless-sync", "no")...))
	admin := redis.NewClient(&redis.Options{Addr: s.Addr(), Password: "data-secret"})
	t.Cleanup(func() { _ = admin.Close() })
	return s, admin
}

func TestCommands_WorkOnGroupsWithTLSAndPasswords(t *testing.T) {
	t.Parallel()
	// Each function starts a deployment. It returns the server whose certificate the whole deployment uses, the URL, and the
	// node's name.
	for kind, deploy := range map[string]func(*testing.T) (*quorumtest.SecureServer, string, string){
		"primary endpoint": func(t *testing.T) (*quorumtest.SecureServer, string, string) {
			t.Helper()
			s, admin := secureServer(t)
			quorumtest.RedisServer(t, redisserver.WithConfig("--replicaof", "127.0.0.1", port(s.Addr()), "--masterauth", "data-secret"))
			clitest.Await(t, "the replica is online", func() bool { return strings.Contains(admin.Info(t.Context()).Val(), "state=online") })
			return s, "rediss://:data-secret@" + s.TLSAddr + "?replicas=1", s.TLSAddr
		},
		"Sentinel": func(t *testing.T) (*quorumtest.SecureServer, string, string) {
			t.Helper()
			s, _ := secureServer(t)
			sentinel := quorumtest.TLSServer(t, redisserver.AsSentinel("requirepass sentinel-secret",
				"sentinel monitor m 127.0.0.1 "+port(s.TLSAddr)+" 1", "sentinel auth-pass m data-secret"),
				redisserver.WithConfig("--tls-replication", "yes", "--tls-auth-clients", "yes",
					"--tls-cert-file", s.CertificateFile, "--tls-key-file", s.KeyFile, "--tls-ca-cert-file", s.CertificateFile))
			return s, "rediss+sentinel://:sentinel-secret@" + sentinel.TLSAddr + "?master_name=m&replicas=0&password=data-secret", "m@" + sentinel.TLSAddr
		},
		"Cluster": func(t *testing.T) (*quorumtest.SecureServer, string, string) {
			t.Helper()
			quorumtest.NeedsRedis(t, 7, 0, "the setting cluster-port")
			var s *quorumtest.SecureServer
			var admin *redis.Client
			onFreePort(t, func(bus string) error { // the default, 10000 above the TLS port, may be out of range
				s, admin = secureServer(t, "--cluster-enabled", "yes", "--tls-cluster", "yes", "--cluster-announce-ip", "127.0.0.1", "--cluster-port", port(bus))
				return nil
			})
			testkit.Must(t, admin.ClusterAddSlotsRange(t.Context(), 0, 16383).Err())
			clitest.Await(t, "the Cluster is ready", func() bool { return strings.Contains(admin.ClusterInfo(t.Context()).Val(), "cluster_state:ok") })
			return s, "rediss+cluster://:data-secret@" + s.TLSAddr + "?replicas=0&tag=locks", "{locks}@" + s.TLSAddr
		},
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			s, url, name := deploy(t)
			u := userOf(t, url)
			u.environ = append(u.environ, "REDLOCK_NODES_CA="+s.CertificateFile)
			u.says("status job", cli.ExitNotAcquired, name)
			u.environ = append(u.environ, "REDLOCK_NODES_CERT="+s.CertificateFile, "REDLOCK_NODES_KEY="+s.KeyFile)
			u.says("status job --nodes "+strings.ReplaceAll(url, "data-secret", "wrong-secret"), cli.ExitNotAcquired, "WRONGPASS")
			u.usesAllCommands(url, name)
		})
	}
}

// awaitEstablishedReplica waits until the only replica of a primary has run so long that, once promoted, it may grant locks
// without a replica of its own. The caller must then use a Locker before the failover, so that the replica has a recent
// timestamp.
func awaitEstablishedReplica(t *testing.T, replica *topology.Server) {
	t.Helper()
	clitest.Await(t, "the replica has run long enough to take over from the primary", func() bool {
		uptime, err := strconv.Atoi(replica.Client.InfoMap(t.Context(), "server").Item("Server", "uptime_in_seconds"))
		return err == nil && uptime > 3
	})
}

func TestCommands_DiagnosePrimaryWithOneReplica(t *testing.T) {
	t.Parallel()
	quorumtest.NeedsRedis(t, 7, 0, "package topology")
	g := must(topology.StartGroup(t.Context(), topology.Config{Replicas: 1}))
	t.Cleanup(func() { testkit.Must(t, g.Close()) })
	primary, replica := g.Members[0], g.Members[1]
	url := func(m *topology.Member, replicas int) string {
		return fmt.Sprintf("redis://%s?replicas=%d", m.Addr(), replicas)
	}

	plain, u := userOf(t, primary.Addr()), userOf(t, url(primary, 1))
	plain.says("bootstrap --force", 0)
	plain.says("doctor --for 100ms --ttl 20s", 0, "use "+url(primary, 1)+" ", "docs/replicas.md")
	u.finds("", cli.ExitFailed, "note first-use", "fault quarantine")
	plain.says("run --ttl 20s --json job -- true", 0, `"level":"WARN"`) // succeeds, so doctor has not started a quarantine

	u.says("bootstrap --force", 0)
	for _, f := range u.finds("", 0, "note size").Findings { // the note says that losing the only replica stops the group
		if strings.Contains(f.Code, "replica") || slices.Contains([]string{"one-host", "first-use"}, f.Code) {
			t.Errorf("a healthy pair has the finding %+v", f)
		}
	}
	u.finds("--nodes "+url(primary, 0), cli.ExitFailed, "fault extra-replicas")
	u.finds("--nodes "+url(primary, 2), 0, "warning missing-replicas")
	testkit.Must(t, primary.Do(t.Context(), "ACL", "SETUSER", "limited", "on", ">secret", "~*", "&*", "+@all", "-wait", "-config", "-pubsub"))
	u.finds("--nodes "+strings.Replace(url(primary, 1), "://", "://limited:secret@", 1), cli.ExitFailed, "fault wait", "note rights")
	third := must(g.AddMember(t.Context()))
	testkit.Must(t, third.Follow(t.Context(), replica))
	testkit.Must(t, replica.AwaitReplicas(t.Context(), third))
	u.finds("", 0, "warning chained-replicas")
	testkit.Must(t, third.Kill())

	awaitEstablishedReplica(t, replica.Server)
	holder := u.hold("job")
	testkit.Must(t, replica.Promote(t.Context()))
	testkit.Must(t, primary.AwaitReplicas(t.Context()))
	u.finds("", cli.ExitFailed, "fault missing-replicas")
	u.says("run --ttl 20s other -- true", cli.ExitNotAcquired, "replicas are away")
	u.says("list", 0, "job")
	u.says("release --force job", 0, "was released")
	holder.end()
	u.finds("--nodes "+url(replica, 1), cli.ExitFailed, "warning alone", "warning pending-quarantine", "fault quarantine")
}

func TestCommands_DiagnoseSentinelDeployment(t *testing.T) {
	t.Parallel()
	quorumtest.NeedsRedis(t, 7, 0, "package topology")
	s := must(topology.StartSentinel(t.Context(), topology.Config{Replicas: 1, Password: "secret"}))
	t.Cleanup(func() { testkit.Must(t, s.Close()) })
	addrs := slices.Sorted(slices.Values(s.Addrs()))
	url := "redis+sentinel://" + addrs[0] + "?addr=" + addrs[1] + "&addr=" + addrs[2] + "&master_name=m&replicas=1"
	u := userOf(t, url+"&password=secret")
	u.says("bootstrap --force --wait 30s", 0)
	u.says("doctor --for 100ms --ttl 20s --nodes redis://:secret@"+s.Servers[0].Addr(), 0, "use "+url+" ")
	u.says("doctor --for 100ms --ttl 20s --nodes "+addrs[0], cli.ExitFailed, "the server is a Sentinel", "use "+url+" ")
	u.finds("", 0, "warning failure-detection", "note reused-addresses")
	u.says("status job --nodes redis+sentinel://:secret@"+s.Servers[0].Addr()+"?master_name=m&replicas=1", cli.ExitNotAcquired, "addresses of the Sentinels")
	u.says("status job --nodes "+url+"&password=secret,redis://:secret@"+s.Servers[0].Addr(), cli.ExitUsage, "same server")

	mixed := userOf(t, strings.Replace(url, "?", "/1?", 1)+"&password=secret", quorumtest.RedisServer(t).Addr(), "redis://"+quorumtest.RedisServer(t).Addr()+"?replicas=0")
	mixed.says("bootstrap --force --wait 30s", 0)
	mixed.says("run --ttl 20s job -- true", 0)
}

func TestCommands_UseClusterHashTagsAsNodes(t *testing.T) {
	t.Parallel()
	quorumtest.NeedsRedis(t, 7, 0, "package topology")
	c := must(topology.StartCluster(t.Context(), topology.Config{Shards: 2, Replicas: 1}))
	t.Cleanup(func() { testkit.Must(t, c.Close()) })
	first, second := c.Shards[0][0], c.Shards[1][0]
	url := func(tag string) string {
		return "redis+cluster://" + first.AnnouncedAddr() + "?addr=" + second.AnnouncedAddr() + "&replicas=1&tag=" + tag
	}
	userOf(t, first.AnnouncedAddr()).says("doctor --for 100ms", cli.ExitFailed, "use "+url("locks")+" ")

	tags := []string{c.Tag(0, "a"), c.Tag(1, "b"), c.Tag(0, "c")}
	u, other := userOf(t, url(tags[0]), url(tags[1]), url(tags[2])), userOf(t, url(c.Tag(0, "other")))
	u.says("bootstrap --force --wait 30s --max-ttl 1s", 0)
	u.says("lower-ttl --max-ttl 500ms", 0, "a MaxTTL of 500ms")
	other.says("bootstrap --force --wait 30s", 0)
	defer u.hold("ours").end()
	defer other.hold("theirs").end()
	if out := u.says("list", 0, "ours"); strings.Contains(out, "theirs") || strings.Contains(out, "}:ours") {
		t.Errorf("list shows a prefix, or the lock of another tag:\n%s", out)
	}
	if out := other.says("list --all", 0, "theirs"); strings.Contains(out, "ours") || strings.Contains(out, "token") {
		t.Errorf("list shows the library's records, or the lock of another tag:\n%s", out)
	}

	testkit.Must(t, first.Do(t.Context(), "CONFIG", "SET", "cluster-require-full-coverage", "yes", "cluster-allow-replica-migration", "yes"))
	d := u.finds("", 0, "warning same-shard", "warning full-coverage", "warning replica-migration")
	for i, shard := range []*topology.Server{first, second, first} {
		if g := d.Nodes[i].Group; g.Tag != tags[i] || *g.Slot != topology.Slot(tags[i]) || g.Primary != shard.AnnouncedAddr() || g.Online != 1 {
			t.Errorf("tag %s is reported as %+v in slot %d, want %s", tags[i], g, *g.Slot, shard.AnnouncedAddr())
		}
	}
	must(c.BeginMigration(t.Context(), tags[1], second, first))
	u.finds("", cli.ExitFailed, "fault migration")

	config := clitest.WriteFile(t, "config.json", fmt.Sprintf(`{"nodes": [%q], "data": %[1]q, "max-ttl": "30s"}`, url(c.Tag(0, "other"))))
	g := startGateway(t, []string{"REDLOCK_CONFIG=" + config})
	if time.Duration(g.ready.MaxTTL) != 30*time.Second {
		t.Errorf("the gateway has not read its settings: %+v", g.ready)
	}
	wantSays(t, g.client(t, redis.Options{}), "LOCK.ACQUIRE served one 20000", "1")
}

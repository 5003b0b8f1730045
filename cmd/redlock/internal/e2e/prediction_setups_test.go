//go:build unix

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
)

// A setup is a working deployment whose lock user has the documented permissions, and the failure that it should survive.
type setup struct {
	name  string
	start func(*testing.T) *installation
	fails func(*installation)
}

// An installation is a running setup.
type installation struct {
	t    *testing.T
	urls []string
	// primary stores locks. Among independent servers it is the first, and others has the rest. On a Cluster, others has the primaries
	// of the other shards.
	primary, replicas, sentinels, others servers
	cluster                              *topology.Cluster
	// history has the commands that were sent to each server, which a restart repeats in place of a configuration file.
	history map[*topology.Server][][]any
}

type servers = []*topology.Server

// adminPassword is that of the default user, with which the servers and the Sentinels log in to each other.
const adminPassword = "admin"

// outdatedPassword is a masterauth that no server accepts, and that doctor must not print.
const outdatedPassword = "last-years-secret"

// send sends a command, whose words are separated by spaces, to each of the servers. Two quotes stand for an empty word.
func (in *installation) send(to servers, command string) {
	in.t.Helper()
	var words []any
	for word := range strings.FieldsSeq(command) {
		words = append(words, strings.Trim(word, `"`))
	}
	for _, server := range to {
		testkit.Must(in.t, server.Do(in.t.Context(), words...))
		in.history[server] = append(in.history[server], words)
	}
}

func (in *installation) data() servers { return slices.Concat(in.primary, in.replicas, in.others) }

func (in *installation) crash(which servers) {
	in.t.Helper()
	for _, server := range which {
		testkit.Must(in.t, server.Crash())
	}
}

// restart restarts the servers without their data, and with further directives.
func (in *installation) restart(which servers, directives ...string) {
	in.t.Helper()
	in.crash(which)
	for _, server := range which {
		testkit.Must(in.t, server.RestartWith(in.t.Context(), directives...))
		for _, command := range in.history[server] {
			testkit.Must(in.t, server.Do(in.t.Context(), command...))
		}
	}
}

func crashPrimary(in *installation) { in.crash(in.primary) }
func crashReplica(in *installation) { in.crash(in.replicas[:1]) }

// documentedUser returns the command of the manual that creates the lock's user.
func documentedUser(t *testing.T) string {
	t.Helper()
	page := must(os.ReadFile(filepath.Join(root, "docs", "servers.md")))
	return strings.Replace(string(regexp.MustCompile("(?s)ACL SETUSER locker on [^`]*").Find(page)), "PASSWORD", "pw", 1)
}

// documentedSentinelUser has the permissions that the manual lists for the Sentinels.
const documentedSentinelUser = "ACL SETUSER locker on >pw -@all +hello +sentinel|get-master-addr-by-name +sentinel|sentinels " +
	"+sentinel|myid +sentinel|master +sentinel|ckquorum +sentinel|replicas"

func newInstallation(t *testing.T) *installation {
	return &installation{t: t, history: make(map[*topology.Server][][]any)}
}

func independent(t *testing.T, n int) *installation {
	t.Helper()
	in := newInstallation(t)
	var all servers
	for range n {
		g := must(topology.StartGroup(t.Context(), topology.Config{Password: adminPassword}))
		t.Cleanup(func() { _ = g.Close() })
		all, in.urls = append(all, g.Members[0].Server), append(in.urls, "redis://locker:pw@"+g.Members[0].Addr())
	}
	in.primary, in.others = all[:1], all[1:]
	in.send(all, documentedUser(t))
	return in
}

var (
	oneServer = setup{"one server", func(t *testing.T) *installation { return independent(t, 1) }, func(in *installation) { in.restart(in.primary) }}
	// threeServers restarts the first server, and then depends on it.
	threeServers = setup{"three servers", func(t *testing.T) *installation { return independent(t, 3) }, func(in *installation) {
		in.restart(in.primary)
		in.crash(in.others[:1])
	}}
)

// underSentinel returns a primary with that many replicas, and three Sentinels. All data servers start with the directives.
func underSentinel(replicas int, directives ...string) setup {
	return setup{fmt.Sprintf("Sentinel with replicas=%d", replicas), func(t *testing.T) *installation {
		t.Helper()
		s := must(topology.StartSentinel(t.Context(), topology.Config{
			Replicas: replicas, Password: adminPassword, SentinelPassword: adminPassword, FailureTimeout: detectionTime,
			Options: []redisserver.Option{redisserver.WithConfig(directives...)},
		}))
		t.Cleanup(func() { _ = s.Close() })
		in, a := newInstallation(t), s.Addrs()
		in.primary, in.replicas, in.sentinels = s.Servers[:1], s.Servers[1:], s.Sentinels
		in.urls = []string{fmt.Sprintf("redis+sentinel://locker:pw@%s?addr=%s&addr=%s&master_name=%s&replicas=%d&username=locker&password=pw",
			a[0], a[1], a[2], topology.MasterName, replicas)}
		in.send(in.data(), documentedUser(t)+" +wait")
		in.send(in.sentinels, documentedSentinelUser)
		return in
	}, crashPrimary}
}

// onCluster returns a Cluster of that many shards, each with one replica.
func onCluster(shards int) setup {
	return setup{fmt.Sprintf("Cluster of %d", shards), func(t *testing.T) *installation {
		t.Helper()
		c := must(topology.StartCluster(t.Context(), topology.Config{Shards: shards, Replicas: 1, Password: adminPassword}))
		t.Cleanup(func() { _ = c.Close() })
		testkit.Must(t, c.SetFailureTimeout(t.Context(), detectionTime))
		in, tag := newInstallation(t), c.Tag(0, "locks")
		in.cluster, in.primary, in.replicas = c, c.Shards[0][:1], c.Shards[0][1:]
		for _, shard := range c.Shards[1:] {
			in.others = append(in.others, shard[0])
		}
		in.urls = []string{fmt.Sprintf("redis+cluster://locker:pw@%s&replicas=1&tag=%s",
			strings.Replace(strings.Join(c.Addrs(), "&addr="), "&", "?", 1), tag)}
		in.send(c.Servers(), fmt.Sprintf("%s +wait +cluster|slots +cluster|nodes ~{%s}:jobs:* ~redlock:{%s}:*", documentedUser(t), tag, tag))
		return in
	}, crashPrimary}
}

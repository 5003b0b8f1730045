//go:build unix

package e2e

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/doctest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
)

// topologyGuides has, for the guide of each topology, a function that starts the servers with which its reader begins. The
// function returns the addresses of the servers and of the Sentinels.
var topologyGuides = map[string]func(t *testing.T) (servers, sentinels []string){
	"docs/single-server.md":       func(t *testing.T) (_, _ []string) { return addresses(quorumtest.Fleet(t, 1)), nil },
	"docs/independent-servers.md": func(t *testing.T) (_, _ []string) { return addresses(quorumtest.Fleet(t, 3)), nil },
	"docs/replicas.md": func(t *testing.T) (servers, _ []string) {
		s := must(topology.StartSentinel(t.Context(), topology.Config{Replicas: 2}))
		t.Cleanup(func() { testkit.Must(t, s.Close()) })
		for _, server := range s.Servers {
			servers = append(servers, server.Addr())
		}
		return servers, s.Addrs()
	},
	"docs/cluster.md": func(t *testing.T) (_, _ []string) {
		c := must(topology.StartCluster(t.Context(), topology.Config{Shards: 3, Replicas: 2}))
		t.Cleanup(func() { testkit.Must(t, c.Close()) })
		return c.Addrs(), nil
	},
}

// The commands of each guide run in one shell, because later blocks use the variables of earlier ones. The users that they create
// must be enough for the bootstrap and the program.
func TestTopologyGuides_SetUpWorkingServers(t *testing.T) {
	t.Parallel()
	quorumtest.NeedsRedis(t, 7, 0, "package topology")
	testkit.NeedProgram(t, "openssl")
	for page, start := range topologyGuides {
		t.Run(filepath.Base(page), func(t *testing.T) {
			t.Parallel()
			servers, sentinels := start(t)
			pairs := []string{
				"SET payments ", "SET " + topology.MasterName + " ", "master_name=payments", "master_name=" + topology.MasterName,
				" 5000\n", " 60000\n", // so that a busy machine causes no failover
				"CONFIG REWRITE\n", "", // the servers have no configuration file
			}
			for port, addrs := range map[int][]string{6379: servers, 26379: sentinels} {
				for i, addr := range addrs {
					pairs = append(pairs, fmt.Sprintf("10.0.0.%d:%d", i+1, port), addr)
				}
			}
			const end = "end of block"
			steps, script := doctest.Steps(t, filepath.Join(root, page)), ""
			for _, step := range steps {
				script += step.Script + "echo " + end + "\n"
			}
			printed := reader{strings.NewReplacer(pairs...), wrappedEnviron()}.runsIn(t, root, script)
			for i, output := range strings.Split(strings.TrimSuffix(printed, end+"\n"), end+"\n") {
				steps[i].Check(t, output)
				if strings.Contains(steps[i].Script, "redis-cli") && strings.ReplaceAll(output, "OK\n", "") != "" {
					t.Errorf("%s\nprinted %q, want only OK", steps[i].Script, output)
				}
			}
			for _, addr := range sentinels {
				sentinel := redis.NewClient(&redis.Options{Addr: addr, ReadTimeout: -1})
				for _, denied := range must(sentinel.ACLLog(t.Context(), 100).Result()) {
					t.Errorf("the Sentinels' user lacks %s", denied.Object)
				}
				testkit.Must(t, sentinel.Close())
			}
		})
	}
}

// Other tests check that the user of docs/servers.md may do all that locks need.
func TestTopologyGuides_GrantCommandsOfDedicatedUser(t *testing.T) {
	_, user, _ := strings.Cut(doctest.Read(t, filepath.Join(root, "docs", "servers.md")), "```\nACL SETUSER")
	user, _, _ = strings.Cut(user, "```")
	for page := range topologyGuides {
		granted := strings.Join(strings.Fields(codeBlocks(t, page, "sh")[0]), " ")
		for _, command := range regexp.MustCompile(`\+\S+`).FindAllString(user, -1) {
			if !strings.Contains(granted, " "+command+" ") {
				t.Errorf("%s does not grant %s", page, command)
			}
		}
	}
}

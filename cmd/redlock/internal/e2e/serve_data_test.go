//go:build unix

package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/connect"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	children "github.com/quorumlock/quorumlock/quorum/quorumtest/process"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// errPortTaken means that another process bound the port before the server could.
var errPortTaken = errors.New("the port was taken")

// onFreePort calls start with an address that was free a moment ago, and returns that address. If start returns errPortTaken,
// onFreePort tries another address.
func onFreePort(t *testing.T, start func(address string) error) string {
	t.Helper()
	for {
		free := must(net.Listen("tcp", "127.0.0.1:0"))
		address := free.Addr().String()
		_ = free.Close()
		switch err := start(address); {
		case err == nil:
			return address
		case !errors.Is(err, errPortTaken):
			t.Fatal(err)
		}
	}
}

// newSentinel starts a Sentinel that watches a master under the name "main", and returns its address.
func newSentinel(t *testing.T, master *redisserver.Server) string {
	t.Helper()
	return onFreePort(t, func(address string) error { return startSentinel(t, master, address) })
}

// startSentinel starts a Sentinel and waits until it replies. Another server may have bound the address first, so
// startSentinel checks that the process ID in the INFO reply is the Sentinel's.
func startSentinel(t *testing.T, master *redisserver.Server, address string) error {
	t.Helper()
	host, watched, _ := strings.Cut(master.Addr(), ":")
	config := clitest.WriteFile(t, "sentinel.conf",
		"port "+port(address)+"\nbind "+host+"\nsentinel monitor main "+host+" "+watched+" 1\n")
	var out bytes.Buffer
	cmd := exec.Command("redis-server", config, "--sentinel")
	cmd.Stdout = &out
	sentinel, err := children.Start(cmd)
	if err != nil {
		return err
	}
	t.Cleanup(func() { _ = sentinel.Kill() })
	client := redis.NewClient(&redis.Options{Addr: address})
	defer client.Close()
	own := fmt.Sprintf("process_id:%d\r", sentinel.PID())
	for sentinel.Alive() {
		if strings.Contains(client.Info(t.Context(), "server").Val(), own) {
			return nil
		}
		time.Sleep(5 * time.Millisecond)
	}
	if strings.Contains(out.String(), "Address already in use") {
		return errPortTaken
	}
	return fmt.Errorf("the Sentinel exited: %w\n%s", sentinel.Err(), out.String())
}

// This is a test of the helpers onFreePort and startSentinel. If another server has the Sentinel's port, the helpers must
// retry on another port, and must not mistake that server for the Sentinel.
func TestOnFreePort_RetriesWhenPortIsTaken(t *testing.T) {
	t.Parallel()
	master := quorumtest.RedisServer(t)
	tried := 0
	address := onFreePort(t, func(address string) error {
		if tried++; tried == 1 {
			address = master.Addr()
		}
		return startSentinel(t, master, address)
	})
	if tried < 2 || address == master.Addr() {
		t.Errorf("the Sentinel has %s after %d attempts, want another address than the master's", address, tried)
	}
}

// The gateway's data server (--data) is a primary that a Sentinel manages. After a failover, cache commands must work on the
// new primary.
func TestServe_SurvivesSentinelFailoverOfDataServer(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	master := quorumtest.RedisServer(t)
	host, watched, _ := strings.Cut(master.Addr(), ":")
	quorumtest.RedisServer(t, redisserver.WithConfig("--replicaof", host+" "+watched))
	address := newSentinel(t, master)
	sentinel := redis.NewSentinelClient(&redis.Options{Addr: address})
	t.Cleanup(func() { _ = sentinel.Close() })
	clitest.Await(t, "the Sentinel knows the replica", func() bool {
		replicas, err := sentinel.Replicas(t.Context(), "main").Result()
		return err == nil && len(replicas) == 1 && replicas[0]["master-link-status"] == "ok"
	})

	g := startGateway(t, f.environ, "--data", "redis+sentinel://"+address+"?master_name=main")
	c := g.client(t, redis.Options{})
	wantSays(t, c, "CACHE.SET user:1 one 60000", "OK")
	wantSays(t, c, "CACHE.GET user:1", "one")

	clitest.Await(t, "the replica is promoted", func() bool {
		_ = sentinel.Failover(t.Context(), "main").Err() // the Sentinel refuses until it has enough information about the replica
		now, err := sentinel.GetMasterAddrByName(t.Context(), "main").Result()
		return err == nil && now[1] != watched
	})
	clitest.Await(t, "the new master stores a value", func() bool { // a write to the old master is lost, so retry
		return says(c, "CACHE.SET user:2 two 60000") == "OK" && says(c, "CACHE.GET user:2") == "two"
	})
}

// With --data on a Cluster, no command may use keys of several hash slots. A cluster of one server is enough to test that,
// because it rejects such commands too.
func TestServe_WorksWithClusterAsDataServer(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	data := quorumtest.RedisServer(t, redisserver.WithConfig("--cluster-enabled", "yes"))
	admin := redis.NewClient(&redis.Options{Addr: data.Addr()})
	t.Cleanup(func() { _ = admin.Close() })
	testkit.Must(t, admin.ClusterAddSlotsRange(t.Context(), 0, 16383).Err())
	clitest.Await(t, "the Cluster is ready", func() bool {
		return strings.Contains(admin.ClusterInfo(t.Context()).Val(), "cluster_state:ok")
	})

	g := startGateway(t, f.environ, "--data", "redis+cluster://"+data.Addr())
	c := g.client(t, redis.Options{})
	wantSays(t, c, "CACHE.LOCK user:1 5000 0", "LOAD")
	wantSays(t, c, "CACHE.SET user:1 one 60000", "OK")
	wantSays(t, c, "CACHE.GET user:1", "one")
	id := says(c, "TASK.PUBLISH {mail}:new letter")
	wantSays(t, c, "XGROUP CREATE {mail}:new workers 0", "OK")
	if got := says(c, "TASK.CONSUME workers one {mail}:new 1 0"); !strings.Contains(got, id) {
		t.Errorf("consumed %q, want task %s", got, id)
	}
	wantSays(t, c, "TASK.RETRY {mail}:new "+id+" letter 0 {mail}:again {mail}:dead 3", "OK")
	wantSays(t, c, "XLEN {mail}:again", "1")
	wantSays(t, c, "TASK.ACK {mail}:new workers "+id, "1")
}

// Since Redis 7.2, servers know CLIENT SETINFO, which go-redis sends twice on each new connection. If the user lacks the
// permission for that command, every connection would add two entries to the server's ACL log.
func TestOpenData_DisablesClientSetInfo(t *testing.T) {
	node := must(connect.OpenData("redis://127.0.0.1:1", 1, connect.NodesTLS{}))
	t.Cleanup(func() { _ = node.Client.Close() })
	if client, is := node.Client.(*redis.Client); !is || !client.Options().DisableIdentity {
		t.Errorf("got a %T, want a *redis.Client with DisableIdentity", node.Client)
	}
}

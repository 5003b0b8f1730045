package servers

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/internal/sim/network"
)

// A processNode is a server that can be killed and paused. Faults may overlap: the server stays dead until the last
// kill ends, and is paused again if it restarts during a pause.
type processNode struct {
	name     string
	server   Server // of a group, the active one
	group    *group // nil if the node is a single server
	recorder *experiment.Recorder
	links    []*processLink // by client

	mu            sync.Mutex
	dead, paused  overlap
	wipe          bool                              // its data must be deleted when it continues
	commandFaults map[experiment.FaultKind]*overlap // those that last, since the server has started
	dropKeeper    func()                            // closes the connection that ends MaxClients, if there is one
}

func newProcessNode(name string, server Server, r *experiment.Recorder) *processNode {
	return &processNode{
		name: name, server: server, recorder: r, commandFaults: make(map[experiment.FaultKind]*overlap), dropKeeper: func() {},
	}
}

// close stops the proxies and the server.
func (n *processNode) close() (err error) {
	for _, l := range n.links {
		err = errors.Join(err, l.proxy.Close())
	}
	n.forgetCommandFaults()
	if n.group != nil {
		err = errors.Join(err, closeServers(n.group.others()))
	}
	return errors.Join(err, n.server.Close())
}

func (n *processNode) fault(ctx context.Context, f experiment.Fault) (endFault func() error, err error) {
	ctx = context.WithoutCancel(ctx) // faults are also ended if the run was cancelled
	return guarded(&n.mu, func() (func() error, error) {
		switch f.Kind {
		case experiment.Kill, experiment.KillWiped, experiment.Shutdown, experiment.ShutdownWiped,
			experiment.KillByMemory, experiment.FullDisk:
			return n.kill(ctx, f.Kind)
		case experiment.Wipe:
			return noop, n.wipeData(ctx)
		case experiment.Pause:
			return n.pause(ctx)
		case experiment.FlushScripts, experiment.KillConnections, experiment.RefuseWrites, experiment.MaxClients,
			experiment.Sleep, experiment.SlowCommand:
			return n.injectByCommand(ctx, f)
		}
		return n.inject(ctx, f)
	})
}

// kill stops the server. The caller holds mu, also for the following methods and for the functions that they return.
func (n *processNode) kill(ctx context.Context, kind experiment.FaultKind) (endFault func() error, err error) {
	record := n.watch(kind, (*processLink).refused)
	end, err := n.dead.add(func() (func() error, error) {
		err := n.server.Down(ctx, kind)
		if err == nil && n.server.Alive() {
			err = errors.New("the server was brought down and is alive")
		}
		return func() error { return n.revive(ctx) }, err
	})
	if err != nil {
		return nil, err
	}
	n.forgetCommandFaults()
	n.wipe = n.wipe || kind == experiment.KillWiped || kind == experiment.ShutdownWiped
	return func() error {
		defer record()
		return end()
	}, nil
}

// revive restarts the server after the last kill.
func (n *processNode) revive(ctx context.Context) error {
	if err := n.server.Up(ctx, n.wipe); err != nil {
		return err
	}
	n.wipe = false
	n.retarget()
	if n.paused.active() {
		return n.server.Pause(ctx)
	}
	return nil
}

// clientAddrs returns the addresses that a client is given for the node: those of its Sentinels if it has any, or else addr.
func (n *processNode) clientAddrs(addr string) (list []string) {
	if n.group == nil || n.group.sentinels == nil {
		return []string{addr}
	}
	for _, sentinel := range n.group.sentinels {
		list = append(list, sentinel.Addr())
	}
	return list
}

// retarget updates the proxies with the server's current address.
func (n *processNode) retarget() {
	for _, l := range n.links {
		l.proxy.Retarget(n.server.Addr())
	}
}

// wasUsed reports whether any client has sent a command to the node.
func (n *processNode) wasUsed() bool {
	return slices.ContainsFunc(n.links, func(l *processLink) bool { return l.commands() > 0 })
}

// isResponsive reports whether the server handles commands now.
func (n *processNode) isResponsive() bool { return !n.dead.active() && !n.paused.active() }

// wipeData deletes the server's data. If it is dead or paused, this happens when it continues.
func (n *processNode) wipeData(ctx context.Context) error {
	if n.wipe = !n.isResponsive(); n.wipe {
		return nil
	}
	return askServer(ctx, n.server, func(ctx context.Context, c *redis.Client) error {
		var left *redis.IntCmd
		_, err := c.TxPipelined(ctx, func(pipe redis.Pipeliner) error {
			pipe.FlushAll(ctx)
			left = pipe.DBSize(ctx)
			return nil
		})
		if err == nil && left.Val() > 0 {
			err = fmt.Errorf("the server was told to forget everything, and has %d keys", left.Val())
		}
		return err
	})
}

func (n *processNode) pause(ctx context.Context) (endFault func() error, err error) {
	record := n.watch(experiment.Pause, (*processLink).commands)
	end, err := n.paused.add(func() (resume func() error, err error) {
		if !n.dead.active() {
			err = n.server.Pause(ctx)
		}
		return func() error { return n.resume(ctx) }, err
	})
	return func() error {
		record()
		return end()
	}, err
}

// resume lets the server continue after the last pause.
func (n *processNode) resume(ctx context.Context) error {
	if n.dead.active() {
		return nil
	}
	if err := n.server.Resume(ctx); err != nil {
		return err
	}
	if n.wipe {
		return n.wipeData(ctx)
	}
	return tellServer(ctx, n.server, "PING")
}

// inject starts a fault that the server itself implements.
func (n *processNode) inject(ctx context.Context, f experiment.Fault) (endFault func() error, err error) {
	record := n.watch(f.Kind, (*processLink).refused)
	end, err := n.server.Inject(ctx, f)
	return func() error {
		defer n.retarget()
		record()
		return end()
	}, err
}

// watch returns a function that records whether the fault has affected a link since: whether the sum of affected has grown.
func (n *processNode) watch(kind experiment.FaultKind, affected func(*processLink) int) (record func()) {
	met := experiment.Event{Kind: experiment.FaultMet, Fault: kind, Node: n.name}
	return network.Watch(n.recorder, met, func() int {
		sum := 0
		for _, l := range n.links {
			sum += affected(l)
		}
		return sum
	})
}

// recordPrefix is the prefix of the lock's internal records, which are not locks. All of them have a TTL, except
// nodeRecord, which is clusterRecord on a Redis Cluster.
const (
	recordPrefix  = "redlock:"
	nodeRecord    = recordPrefix + "meta"
	clusterRecord = recordPrefix + "{" + experiment.ClusterTag + "}:meta"
)

// recordMaxTTL records the longest MaxTTL that the node's record has, if there is one.
func (n *processNode) recordMaxTTL(ctx context.Context) error {
	record := nodeRecord
	if n.group != nil && n.group.topology == experiment.Sharded {
		record = clusterRecord
	}
	return askServer(ctx, n.server, func(ctx context.Context, c *redis.Client) error {
		stored, err := c.HGet(ctx, record, "tmax").Result()
		if err == nil {
			n.recorder.Append(experiment.Event{Kind: experiment.FoundMaxTTL, Node: n.name, Remaining: millis(stored)})
		} else if errors.Is(err, redis.Nil) {
			return nil
		}
		return err
	})
}

// keys returns a [experiment.Found] event for each lock, and for each record that has no TTL but should have one.
func (n *processNode) keys(ctx context.Context) (found []experiment.Event, err error) {
	err = askServer(ctx, n.server, func(ctx context.Context, c *redis.Client) error {
		list := c.Scan(ctx, 0, "", 0).Iterator()
		for key := range list.Vals(ctx) {
			e, err := n.key(ctx, c, key)
			if err != nil {
				return fmt.Errorf("key %q: %w", key, err)
			}
			if e.Name != "" {
				found = append(found, e)
			}
		}
		return list.Err()
	})
	return found, err
}

// key returns a [experiment.Found] event for the key, or an empty one if it is gone, or is a record as it should be.
// Records may be of any type.
func (n *processNode) key(ctx context.Context, c *redis.Client, key string) (e experiment.Event, err error) {
	const missing, noTTL time.Duration = -2, -1 // as the client library says it
	left, err := c.PTTL(ctx, key).Result()
	isRecord := strings.HasPrefix(key, recordPrefix)
	if err != nil || left == missing || isRecord && (left != noTTL || key == nodeRecord || key == clusterRecord) {
		return e, err
	}
	value := ""
	if !isRecord {
		if value, err = c.Get(ctx, key).Result(); errors.Is(err, redis.Nil) {
			return e, nil
		}
	}
	return experiment.Event{Kind: experiment.Found, Node: n.name, Name: key, Value: value, Remaining: left}, err
}

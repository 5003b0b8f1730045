package redisnode_test

import (
	"context"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

// poolNames is a recorder that collects the pool names of all connections.
type poolNames struct {
	redis.OTelRecorder // nil, since nothing else is recorded
	mu                 sync.Mutex
	names              map[string]bool
}

func (p *poolNames) add(cn redis.ConnInfo) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if cn != nil {
		p.names[cn.PoolName()] = true
	}
}

func (p *poolNames) RecordOperationDuration(_ context.Context, _ time.Duration, _ redis.Cmder, _ int, _ error, cn redis.ConnInfo, _ int) {
	p.add(cn)
}

func (p *poolNames) RecordPipelineOperationDuration(_ context.Context, _ time.Duration, _ string, _, _ int, _ error, cn redis.ConnInfo, _ int) {
	p.add(cn)
}

func (p *poolNames) RecordError(_ context.Context, _ string, cn redis.ConnInfo, _ string, _ bool, _ int) {
	p.add(cn)
}

func (p *poolNames) RecordConnectionCreateTime(_ context.Context, _ time.Duration, cn redis.ConnInfo) {
	p.add(cn)
}

func (p *poolNames) RecordConnectionWaitTime(_ context.Context, _ time.Duration, cn redis.ConnInfo) {
	p.add(cn)
}

func (p *poolNames) RecordConnectionClosed(_ context.Context, cn redis.ConnInfo, _ string, _ error) {
	p.add(cn)
}

// Each of the nodes looks up the primary and opens a connection. The test is not parallel, because it sets the global recorder.
func TestProveMetrics_GetNoNewSeries(t *testing.T) {
	s, err := topology.StartSentinel(t.Context(), topology.Config{Replicas: 1})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, s.Close()) })
	global, own := &poolNames{names: make(map[string]bool)}, &poolNames{names: make(map[string]bool)}
	redis.SetOTelRecorder(global)
	defer redis.SetOTelRecorder(nil)
	for _, recorder := range []redis.OTelRecorder{nil, own, own} {
		e, err := redisnode.ParseEndpoint("redis+sentinel://" + s.Addrs()[0] + "?replicas=1&master_name=" + topology.MasterName)
		testkit.Must(t, err)
		e.Options.OTelRecorder = recorder
		node, err := e.NewNode(clock.System())
		testkit.Must(t, err)
		(&groupClient{t: t, node: node}).awaitVerdict(quorum.Op{Kind: quorum.Inspect, Key: "key"}, quorum.Free)
		testkit.Must(t, node.Close())
	}
	if len(global.names) > 0 {
		t.Errorf("the global recorder has the pools %v, want none", global.names)
	}
	if got, want := slices.Collect(maps.Keys(own.names)), s.Addrs()[0]+"_redlock"; len(got) != 1 || got[0] != want {
		t.Errorf("the recorder in the options has the pools %q, want only %q", got, want)
	}
}

// Each dial of a data client under Sentinel begins with a lookup. The test is not parallel, because it sets the global recorder.
func TestProveMetrics_GetOneSeriesFromDataClient(t *testing.T) {
	s, err := topology.StartSentinel(t.Context(), topology.Config{})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, s.Close()) })
	global := &poolNames{names: make(map[string]bool)}
	redis.SetOTelRecorder(global)
	defer redis.SetOTelRecorder(nil)
	d, err := redisnode.ParseDeployment("redis+sentinel://" + s.Addrs()[0] + "?conn_max_lifetime=1ns&master_name=" + topology.MasterName)
	testkit.Must(t, err)
	client, err := d.NewClient()
	testkit.Must(t, err)
	for range 5 {
		testkit.EventuallySucceeds(t, "the primary replies", func() error { return client.Ping(t.Context()).Err() })
	}
	testkit.Must(t, client.Close())
	if len(global.names) != 1 {
		t.Errorf("the global recorder has the pools %v, want only that of the client", global.names)
	}
}

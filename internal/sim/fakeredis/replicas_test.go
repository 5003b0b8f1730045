package fakeredis_test

import (
	"context"
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/sim/fakeredis"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
)

// A pairView is what the lock learns about a primary's only replica.
type pairView struct {
	// acksSoon and acksLater are the replies to a short and a long WAIT.
	acksSoon, acksLater int64
	// These come from term.lua, which reads INFO.
	online, working, silent int64
	// newTerm is true if the ID of the term differs from the first one.
	newTerm bool
}

const replicaLag = 600 * time.Millisecond

// A pairObserver looks at a primary as the lock does.
type pairObserver struct {
	client    *redis.Client
	script    string
	firstTerm any
}

func (o *pairObserver) view(ctx context.Context) (v pairView, err error) {
	conn := o.client.Conn()
	defer conn.Close()
	confirm := func(timeout time.Duration) int64 {
		conn.Set(ctx, "key", "value", 0) // WAIT then fails too
		return conn.Wait(ctx, 1, timeout).Val()
	}
	v.acksSoon, v.acksLater = confirm(replicaLag/3), confirm(2*replicaLag)
	term, err := conn.Eval(ctx, o.script, []string{"redlock:meta"}, 1, 0).Slice()
	if err != nil {
		return v, err
	}
	if o.firstTerm == nil {
		o.firstTerm = term[0]
	}
	v.online, _ = term[2].(int64)
	v.working, _ = term[4].(int64)
	v.silent, _ = term[11].(int64)
	v.newTerm = term[0] != o.firstTerm
	return v, nil
}

func TestProveReplicas_MatchRealPair(t *testing.T) {
	quorumtest.RedisServer(t) // skips the test without Redis
	script, err := os.ReadFile("../../../quorum/redisnode/internal/lua/term.lua")
	testkit.Must(t, err)
	pair, err := topology.StartGroup(t.Context(), topology.Config{Replicas: 1})
	testkit.Must(t, err)
	defer func() { testkit.Must(t, pair.Close()) }()
	replica := pair.Members[1]
	steps := []struct {
		name  string
		model fakeredis.ReplicaState
		real  func()
		want  pairView
	}{
		{"healthy", fakeredis.ReplicaState{}, func() {}, pairView{1, 1, 1, 1, 0, false}},
		{"late", fakeredis.ReplicaState{Late: replicaLag}, func() { replica.Link.Delay(faultproxy.Both, replicaLag/2, 0) }, pairView{0, 1, 1, 1, 0, false}},
		{"frozen", fakeredis.ReplicaState{Silent: true}, func() { replica.Link.Heal(); testkit.Must(t, replica.Pause()) }, pairView{0, 0, 1, 0, 1, false}},
		{"thawed", fakeredis.ReplicaState{}, func() { testkit.Must(t, replica.Resume()) }, pairView{1, 1, 1, 1, 0, false}},
		{"gone", fakeredis.ReplicaState{Gone: true}, func() { replica.Link.Refuse(true); replica.Link.Reset() }, pairView{0, 0, 0, 0, 0, false}},
		{"back", fakeredis.ReplicaState{}, func() { replica.Link.Refuse(false) }, pairView{1, 1, 1, 1, 0, true}},
	}

	synctest.Test(t, func(t *testing.T) {
		server := fakeredis.New(0, clock.Process(), fakeredis.Config{Replicas: 1})
		model := pairObserver{client: redis.NewClient(server.Link(0).Options()), script: string(script)}
		for _, step := range steps {
			server.SetReplica(0, step.model)
			pass(4 * time.Second)
			if got, err := model.view(t.Context()); got != step.want || err != nil {
				t.Errorf("the model of a replica that is %s shows %+v, %v; want %+v", step.name, got, err, step.want)
			}
		}
		testkit.Must(t, model.client.Close())
		settle()
		testkit.Must(t, server.Close())
	})

	actual := pairObserver{client: pair.Members[0].Client, script: string(script)}
	for _, step := range steps {
		step.real()
		testkit.EventuallySucceeds(t, "the real replica is "+step.name, func() error {
			got, err := actual.view(t.Context())
			if err == nil && got != step.want {
				err = fmt.Errorf("the primary shows %+v, want %+v", got, step.want)
			}
			return err
		})
	}
}

package progress

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/internal/sim/fakeredis"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// The wait for a silent replica is shorter than any pause that the table's checks can see.
func TestSilentReplica_DelaysRenewalsButNoAcquisitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(topology{nodes: 1, replicas: 1}, workload{start: func(*client) {}}, 1, false)
		defer w.close()
		c, primary := w.addClient(0), w.servers[0]
		lease, err := c.locker.TryAcquire(c.ctx, "held", redlock.WithoutRenewal())
		testkit.Must(t, err)
		primary.SetReplica(0, fakeredis.ReplicaState{Silent: true})
		time.Sleep(6 * time.Second)

		began := time.Now()
		if _, err := c.locker.TryAcquire(c.ctx, "free"); !errors.Is(err, redlock.ErrNoQuorum) || time.Since(began) > 10*ms {
			t.Errorf("TryAcquire() = %v after %v, want ErrNoQuorum at once", err, time.Since(began))
		}
		time.AfterFunc(300*ms, func() { primary.SetReplica(0, fakeredis.ReplicaState{}) })
		if err := lease.Extend(c.ctx); err != nil {
			t.Errorf("Extend() = %v, want it to wait for the replica", err)
		}
		time.Sleep(2 * time.Second) // for a check of the replicas
		_, err = c.locker.TryAcquire(c.ctx, "free")
		testkit.Must(t, err)
	})
}

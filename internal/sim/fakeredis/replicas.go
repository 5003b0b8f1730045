package fakeredis

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// replicaRoundTrip is how long a healthy replica takes to acknowledge a write.
const replicaRoundTrip = 300 * time.Microsecond

// A ReplicaState says how a replica behaves. The zero value is a healthy replica.
type ReplicaState struct {
	// Late is how much longer than a healthy replica it takes to acknowledge a write.
	Late time.Duration
	// Silent means that it acknowledges nothing, while its connection stays open, as when its process is frozen.
	Silent bool
	// Gone means that it has closed its connection.
	Gone bool
}

// A replica is what a primary sees of one of its replicas. It has no data, so it cannot be promoted.
type replica struct {
	ReplicaState
	number int
	since  time.Time // when the state last changed
}

// replicas are the replicas of a server. The server's mu guards all fields.
type replicas struct {
	list    []replica     // in the order in which they last attached, as in INFO
	returns int           // how often a replica has attached again
	changed chan struct{} // closed when a blocked WAIT has to count again
}

func newReplicas(n int) replicas {
	r := replicas{list: make([]replica, n), changed: make(chan struct{})}
	for i := range r.list {
		r.list[i].number = i
	}
	return r
}

// SetReplica changes the state of one of the [Config.Replicas], which are numbered from 0. The return of a replica that
// was gone counts as a partial synchronization.
func (s *Server) SetReplica(number int, state ReplicaState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := &s.replicas
	i := slices.IndexFunc(r.list, func(r replica) bool { return r.number == number })
	updated := replica{ReplicaState: state, number: number, since: time.Now()}
	if r.list[i].Gone && !state.Gone {
		r.list = append(slices.Delete(r.list, i, i+1), updated)
		r.returns++
	} else {
		r.list[i] = updated
	}
	r.wake()
}

// wake makes the blocked WAIT commands count again.
func (r *replicas) wake() {
	close(r.changed)
	r.changed = make(chan struct{})
}

// info returns the lines of INFO about the replicas. The time in microseconds stands in for the replication offset.
func (r *replicas) info(host string) string {
	var lines strings.Builder
	now, listed := time.Now(), 0
	for _, one := range r.list {
		if one.Gone {
			continue
		}
		acknowledged, lag := now.Add(-one.Late), 0 // a late replica still reports every second
		if one.Silent {
			acknowledged, lag = one.since, int(now.Sub(one.since).Seconds())
		}
		fmt.Fprintf(&lines, "slave%d:ip=%s,port=%d,state=online,offset=%d,lag=%d\r\n",
			listed, host, one.number+1, acknowledged.UnixMicro(), lag)
		listed++
	}
	return fmt.Sprintf("connected_slaves:%d\r\n%smaster_repl_offset:%d\r\n", listed, lines.String(), now.UnixMicro())
}

// acknowledgements returns how many replicas have acknowledged a write of the given age, and how long it takes until the
// next one does.
func (r *replicas) acknowledgements(age time.Duration) (count int64, next time.Duration) {
	next = math.MaxInt64
	for _, one := range r.list {
		switch left := replicaRoundTrip + one.Late - age; {
		case one.Gone || one.Silent:
		case left <= 0:
			count++
		default:
			next = min(next, left)
		}
	}
	return count, next
}

// A blockedWait is the result of WAIT, which the session replaces with the reply once it has waited.
type blockedWait struct {
	Null
	replicas int64
	timeout  time.Duration
}

func wait(e *execution) Reply {
	w := blockedWait{replicas: integer(e.args[1]), timeout: time.Duration(integer(e.args[2])) * time.Millisecond}
	require(w.timeout >= 0, "ERR timeout is negative")
	if w.timeout == 0 {
		w.timeout = math.MaxInt64
	}
	return w
}

// awaitReplicas blocks the connection until enough replicas have acknowledged, until the timeout, or until the server's
// process ends. WAIT is assumed to follow a write.
func (s *session) awaitReplicas(w blockedWait) (reply Reply, alive bool) {
	s.flush()
	for start := time.Now(); ; {
		waited := time.Since(start)
		s.server.mu.Lock()
		count, next := s.server.replicas.acknowledgements(waited)
		changed, serves := s.server.replicas.changed, s.server.serves(s)
		s.server.mu.Unlock()
		switch {
		case !serves:
			return nil, false
		case count >= w.replicas || waited >= w.timeout:
			return Integer(count), true
		}
		select {
		case <-changed:
		case <-time.After(min(next, w.timeout-waited, time.Hour)):
		}
	}
}

package redisnode

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/operator"
)

// A Restart is a planned restart of one server, in which the server keeps its data, so that holders can go on renewing their
// locks there. Call [Restart.Stop], then call [Restart.Open] while the server is being started. If a service manager has to stop
// the server, call [Restart.Freeze] instead of Stop, before the server is stopped. The server then has the same quarantine as
// after any restart.
//
// A Restart has its own connections. In addition to the permissions of a lock client, its Redis user needs SHUTDOWN or
// CLIENT PAUSE, and CONFIG GET if the server has no append-only file. The methods are not safe for concurrent use.
type Restart struct{ steps *operator.Restart }

// ErrMayHaveForgotten means that a server may have lost locks, and is in quarantine.
var ErrMayHaveForgotten = operator.ErrMayHaveForgotten

// Restart returns a [Restart], without I/O. drift bounds how far the server's clock may run ahead, and thus how early a
// freeze may end. The caller closes the node after the last call. On a replicated group, every step fails.
func (n *Node) Restart(drift clock.Drift) *Restart { return &Restart{n.singleServer().Restart(drift)} }

// Stop makes the server save its data and exit. It returns an error, and the server keeps running, if the server does not
// vote, has no persistence, or refuses to stop, for example with a full disk. If ctx is done first, the server may still
// stop.
func (r *Restart) Stop(ctx context.Context) error { return r.steps.Stop(ctx) }

// Freeze pauses all writes on the server for d. Within that time the server must be stopped in a way that saves its data.
// Freeze returns an error, and changes nothing, if the server does not vote or has no persistence.
func (r *Restart) Freeze(ctx context.Context, d time.Duration) error { return r.steps.Freeze(ctx, d) }

// Thaw ends a Freeze early if the server was not stopped. Before Redis 6.2 it has no effect.
func (r *Restart) Thaw(ctx context.Context) { r.steps.Thaw(ctx) }

// Open waits until the server is back, and then returns [ErrMayHaveForgotten]. It does not open the server for votes: clients
// that acquire locks do that when the quarantine is over. Open returns another error if a frozen server was not stopped in time.
// If ctx is done first, Open may be called again.
func (r *Restart) Open(ctx context.Context) error { return r.steps.Open(ctx) }

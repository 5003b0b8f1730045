package operator

import (
	"context"
	_ "embed" // the script
	"time"

	"github.com/redis/go-redis/v9"
)

// reconfigureSource moves a server from one fleet to another.
//
//go:embed reconfigure.lua
var reconfigureSource string

// A ReconfigurePhase says how far a server's move to another fleet has progressed.
type ReconfigurePhase uint8

// The phases, in their order.
const (
	// ReconfigureNotStarted means that the server knows nothing of the move.
	ReconfigureNotStarted ReconfigurePhase = iota
	// ReconfigureDrained means that the server grants no locks and refuses new clients.
	ReconfigureDrained
	// ReconfigureWaiting means that the old client connections are closed too, so no lock can be extended. The remaining
	// locks expire.
	ReconfigureWaiting
	// ReconfigureDone means that the server votes in the new fleet.
	ReconfigureDone
)

// A ReconfigureState is what a server knows about its fleets.
type ReconfigureState struct {
	Phase ReconfigurePhase
	// Passed is the time since ReconfigureWaiting began, by the server's clock. It is 0 if the server has restarted since.
	Passed time.Duration
	// MaxTTL is the longest lock TTL that any client has reported to the server. Top is an upper bound of all fencing token
	// counters on the server.
	MaxTTL time.Duration
	Top    uint64
	// Open means that the server votes.
	Open bool
	// Time is the server's clock: the time since 1970.
	Time time.Duration
	// Sizes holds the number of nodes of each fleet that the server knows, by field of redlock:meta: "cfg", and
	// "cfg:<namespace>". A size of 0 means that the server has left that fleet.
	Sizes map[string]int
}

// A NewFleet holds the conditions and parameters with which a server is opened in its new fleet.
type NewFleet struct {
	// Size is the number of nodes of the new fleet. Fields names the fields of redlock:meta in which to store Size, in
	// addition to the size fields that exist already.
	Size   int
	Fields []string
	// Wait is the minimum [ReconfigureState.Passed] before the server is opened. Floor is an upper bound of all fencing
	// tokens issued so far; the server issues only larger tokens.
	Wait  time.Duration
	Floor uint64
}

// A Reconfiguration moves one server from one fleet to another. Call Inspect, Drain, and then Finish once every lock has
// expired. Each step is idempotent, and another process may repeat it. A Reconfiguration has its own connection. Its Redis
// user needs HGETALL and CLIENT KILL in addition to the permissions of a lock client.
type Reconfiguration struct {
	server *Server
	client *redis.Client
	target string
}

// Reconfigure returns a Reconfiguration, without I/O. The caller closes it.
func (s *Server) Reconfigure(target string) *Reconfiguration {
	return &Reconfiguration{server: s, client: s.client(), target: target}
}

// Close closes the connection.
func (r *Reconfiguration) Close() error { return r.client.Close() }

// Inspect returns the server's state and changes nothing.
func (r *Reconfiguration) Inspect(ctx context.Context) (ReconfigureState, error) {
	return r.step(ctx, "look")
}

// Drain takes the server out of its fleet: the server grants no locks, refuses new clients, and closes existing
// connections, so that no client can extend a lock. This also closes the connections of applications that use the server
// for other purposes. Drain then starts the timer that [ReconfigureState.Passed] reports.
// The server remembers maxTTL until it is opened.
func (r *Reconfiguration) Drain(ctx context.Context, maxTTL time.Duration) (ReconfigureState, error) {
	state, err := r.step(ctx, "drain", (maxTTL + time.Millisecond - 1).Milliseconds())
	if err != nil || state.Phase != ReconfigureDrained {
		return state, err
	}
	if err := r.client.ClientKillByFilter(ctx, "TYPE", "normal").Err(); err != nil {
		return state, r.server.Failure(err)
	}
	return r.step(ctx, "count")
}

// Finish opens the server in its new fleet if enough time has passed. Otherwise it changes nothing.
func (r *Reconfiguration) Finish(ctx context.Context, s NewFleet) (ReconfigureState, error) {
	args := []any{s.Size, s.Wait.Microseconds(), s.Floor}
	for _, field := range s.Fields {
		args = append(args, field)
	}
	return r.step(ctx, "settle", args...)
}

func (r *Reconfiguration) step(ctx context.Context, step string, args ...any) (ReconfigureState, error) {
	reply, err := r.client.Eval(ctx, reconfigureSource, []string{r.server.MetaKey}, append([]any{step, r.target}, args...)...).Slice()
	var state ReconfigureState
	if err == nil {
		state, err = parseReconfigure(reply)
	}
	if err != nil {
		return ReconfigureState{}, r.server.Failure(err)
	}
	return state, nil
}

// Indexes of the numbers in the reply of reconfigure.lua. Fields and their sizes follow.
const (
	replyPhase = iota
	replyPassed
	replyMaxTTL
	replyTop
	replyOpen
	replySeconds
	replyMicros
	replyNumbers
)

// parseReconfigure parses the reply of reconfigure.lua.
func parseReconfigure(reply []any) (ReconfigureState, error) {
	if len(reply) < replyNumbers || (len(reply)-replyNumbers)%2 != 0 {
		return ReconfigureState{}, malformed("not a reconfiguration state")
	}
	var n [replyNumbers]int64
	for i := range n {
		number, is := reply[i].(int64)
		if !is || number < 0 {
			return ReconfigureState{}, malformed("not a number in a reconfiguration state")
		}
		n[i] = number
	}
	if n[replyPhase] > int64(ReconfigureDone) {
		return ReconfigureState{}, malformed("unknown phase of a reconfiguration")
	}
	s := ReconfigureState{
		Phase:  ReconfigurePhase(n[replyPhase]),
		Passed: time.Duration(n[replyPassed]) * time.Microsecond,
		MaxTTL: duration(n[replyMaxTTL]),
		Top:    uint64(n[replyTop]),
		Open:   n[replyOpen] != 0,
		Time:   time.Duration(n[replySeconds])*time.Second + time.Duration(n[replyMicros])*time.Microsecond,
		Sizes:  make(map[string]int),
	}
	for i := replyNumbers; i < len(reply); i += 2 {
		field, isText := reply[i].(string)
		size, isNumber := reply[i+1].(int64)
		if !isText || !isNumber || size < 0 {
			return ReconfigureState{}, malformed("not the size of a fleet")
		}
		s.Sizes[field] = int(size)
	}
	return s, nil
}

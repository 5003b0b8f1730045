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

// Package redisnode exports the types and methods of this file, and describes them.

// A ReconfigurePhase says how far a server's move to another fleet has progressed.
type ReconfigurePhase uint8

// The phases, in their order.
const (
	ReconfigureNotStarted ReconfigurePhase = iota
	ReconfigureDrained
	ReconfigureWaiting
	ReconfigureDone
)

// A ReconfigureState is what a server knows about its fleets.
type ReconfigureState struct {
	Phase  ReconfigurePhase
	Passed time.Duration
	MaxTTL time.Duration
	Top    uint64
	Open   bool
	Time   time.Duration
	Sizes  map[string]int
}

// A NewFleet holds the conditions and parameters with which a server is opened in its new fleet.
type NewFleet struct {
	Size   int
	Fields []string
	Wait   time.Duration
	Floor  uint64
}

// A Reconfiguration moves one server from one fleet to another.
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

// Drain takes the server out of its fleet, closes all connections, and starts the waiting period.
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

package operator

import (
	"context"
	_ "embed" // the script
	"time"

	"github.com/redis/go-redis/v9"
)

// lowerSource lowers the longest TTL that a server remembers.
//
//go:embed lower.lua
var lowerSource string

var lowerSHA = redis.NewScript(lowerSource).Hash()

// A Lowering reduces the MaxTTL that one server has stored. redisnode.Lowering describes the methods and their results.
type Lowering struct {
	server *Server
	client *redis.Client
	target int64 // milliseconds
}

// A LoweringState is the progress of a [Lowering] on one server.
type LoweringState struct {
	MaxTTL time.Duration
	Begun  bool
	Passed time.Duration
	Open   bool
}

// Lower returns a Lowering to maxTTL, without I/O. The caller closes it.
func (s *Server) Lower(maxTTL time.Duration) *Lowering {
	return &Lowering{server: s, client: s.client(), target: (maxTTL + time.Millisecond - 1).Milliseconds()}
}

// Close closes the connection.
func (l *Lowering) Close() error { return l.client.Close() }

// Inspect returns the server's state and changes nothing.
func (l *Lowering) Inspect(ctx context.Context) (LoweringState, error) {
	look := func() *redis.Cmd {
		return l.client.Eval(ctx, lowerSource, []string{l.server.MetaKey}, "look", l.target)
	}
	reply := look()
	if err := reply.Err(); err != nil && l.server.Group != nil && l.server.Code(err) == "" {
		reply = look() // the Lowering of another tag on the same shard may have closed the connection
	}
	return l.state(reply)
}

// Begin starts the waiting period.
func (l *Lowering) Begin(ctx context.Context) (LoweringState, error) {
	return l.stepAndDisconnect(ctx, "begin")
}

// Finish stores the lower MaxTTL if the waiting period has lasted for before, the old MaxTTL.
func (l *Lowering) Finish(ctx context.Context, before time.Duration) (LoweringState, error) {
	return l.stepAndDisconnect(ctx, "finish", before.Microseconds())
}

// stepAndDisconnect runs one step of lower.lua, and closes all other client connections to the server.
//
// Both commands are sent in one small packet, so that the server executes them back to back even if the connection breaks.
// A transaction would need more permissions.
func (l *Lowering) stepAndDisconnect(ctx context.Context, step string, args ...any) (LoweringState, error) {
	// Inspect loads the script, whose source would not fit into one packet. The CLIENT KILL of an unused ID then checks the
	// permission, so that nothing is changed if the user is not allowed to close connections.
	if _, err := l.Inspect(ctx); err != nil {
		return LoweringState{}, err
	}
	if err := l.client.ClientKillByFilter(ctx, "ID", unusedClientID).Err(); err != nil {
		return LoweringState{}, l.server.Failure(err)
	}
	var reply *redis.Cmd
	_, err := l.client.Pipelined(ctx, func(both redis.Pipeliner) error {
		reply = both.EvalSha(ctx, lowerSHA, []string{l.server.MetaKey}, append([]any{step, l.target}, args...)...)
		return both.ClientKillByFilter(ctx, "TYPE", "normal").Err()
	})
	if err != nil {
		return LoweringState{}, l.server.Failure(err)
	}
	return l.state(reply)
}

// unusedClientID is a client ID that no connection has.
const unusedClientID = "9223372036854775807"

// state parses the reply of lower.lua.
func (l *Lowering) state(reply *redis.Cmd) (LoweringState, error) {
	n, err := reply.Int64Slice()
	if err == nil && (len(n) != 3 || n[0] < 0) {
		err = malformed("not the state of a lowering")
	}
	if err != nil {
		return LoweringState{}, l.server.Failure(err)
	}
	return LoweringState{
		MaxTTL: duration(n[0]), Begun: n[1] >= 0, Passed: time.Duration(max(n[1], 0)) * time.Microsecond, Open: n[2] != 0,
	}, nil
}

package explain

import (
	"context"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/advice"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/wire"
)

// groupRights are the permissions that a replicated group needs in addition to those of a single server.
const groupRights = "+wait +info +time +hmget +hset +hdel on redlock:* (~redlock:*)"

// unguardedReplica is the text by which rules recognize ErrUnguardedReplica.
const unguardedReplica = "the primary has a replica, but none is declared and the restart guard is off"

// ErrUnguardedReplica is the refusal of a primary that could fail over without a quarantine. It has the form of a server's
// reply, so that it is treated like any other rejected connection.
var ErrUnguardedReplica error = wire.ServerError("REPLICAS " + unguardedReplica)

// GroupCommand adds advice to an error of the dummy write, WAIT or term.lua that shows a missing command or permission.
func GroupCommand(err error) error {
	err = Presentable(err)
	text := err.Error()
	switch {
	case Classify(err).Code == "NOPERM":
		return &guardError{err: err, ofGroup: true, advice: "for a replicated group, grant the user " + scriptRights + " " + groupRights}
	case strings.Contains(text, "unknown command"), strings.Contains(text, unknownInScript), lacksInfo(text):
		return &guardError{err: err, ofGroup: true, advice: advice.UnsupportedGroup}
	}
	return err
}

// TermHandshake is like GroupCommand for an error of term.lua on the new connection cn. If the error does not
// reveal its cause, it finds out whether scripts may call INFO. key is the key of term.lua.
func TermHandshake(ctx context.Context, cn *redis.Conn, key string, err error) error {
	if err = Presentable(err); isUnexplained(err) && refusesInfo(ctx, cn, key) {
		return &guardError{err: err, ofGroup: true, unsupported: true, advice: advice.UnsupportedGroup}
	}
	return GroupCommand(err)
}

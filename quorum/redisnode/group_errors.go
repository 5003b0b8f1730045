package redisnode

import (
	"context"
	"errors"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/internal/terms"
)

// groupRights are the permissions that a replicated group needs in addition to those of a single server.
const groupRights = "+wait +info +time +hmget +hset +hdel on redlock:* (~redlock:*)"

// explainGroupCommand adds advice to an error of the dummy write, WAIT or term.lua that shows a missing command or permission.
func explainGroupCommand(err error) error {
	err = presentable(err)
	text := err.Error()
	switch {
	case classify(err).code == "NOPERM":
		return &guardError{err: err, ofGroup: true, advice: "for a replicated group, grant the user " + scriptRights + " " + groupRights}
	case strings.Contains(text, "unknown command"), strings.Contains(text, unknownInScript), lacksInfo(text):
		return &guardError{err: err, ofGroup: true, advice: quorum.UnsupportedGroupAdvice}
	}
	return err
}

// explainTermHandshake is like explainGroupCommand for an error of term.lua on the new connection cn. If the error does not
// reveal its cause, it finds out whether scripts may call INFO. key is the key of term.lua.
func explainTermHandshake(ctx context.Context, cn *redis.Conn, key string, err error) error {
	if err = presentable(err); isUnexplained(err) && refusesInfo(ctx, cn, key) {
		return &guardError{err: err, ofGroup: true, unsupported: true, advice: quorum.UnsupportedGroupAdvice}
	}
	return explainGroupCommand(err)
}

func (g *group) diagnose(err error, d diagnosis) diagnosis {
	if replicas, is := errors.AsType[*terms.ReplicasError](err); is {
		return diagnosis{code: "REPLICAS", advice: replicas.Advice(g.declared.Replicas)}
	}
	if _, is := errors.AsType[*terms.PendingError](err); is {
		return diagnosis{code: "TERM"}
	}
	d.advice = strings.TrimSuffix(d.advice, withoutGuard) // a group cannot do without the restart guard
	return d
}

package redisnode

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum"
)

// A replicasProblem is a reason why a group cannot confirm a batch.
type replicasProblem uint8

const (
	tooFewOnline replicasProblem = iota
	tooFewConfirmed
	tooManyOnline
	sharedAddress
)

// A replicasError says that a group has the wrong number of working replicas. have is the number that is online, and want
// the number that is needed. With tooManyOnline, want is the number that the client has declared. With sharedAddress, have
// counts each address once.
type replicasError struct {
	problem    replicasProblem
	have, want int
}

// tooFewOnline returns the error for a term that lacks replicas.
func (t term) tooFewOnline() *replicasError {
	if t.duplicates > 0 {
		return &replicasError{problem: sharedAddress, have: t.online, want: t.needed}
	}
	return &replicasError{problem: tooFewOnline, have: t.online, want: t.needed}
}

func (e *replicasError) Error() string {
	switch e.problem {
	case tooManyOnline:
		return fmt.Sprintf("the primary has more replicas (%d) than are declared (replicas=%d), so it grants and renews no locks",
			e.have, e.want)
	case tooFewConfirmed:
		return fmt.Sprintf("too few replicas have confirmed in time (%d needed): the group grants and renews no locks "+
			"while its replicas hang, load a snapshot or lag behind", e.want)
	case sharedAddress:
		return fmt.Sprintf("too few replicas are online (%d, and %d needed), because replicas that share an address count as one",
			e.have, e.want)
	}
	return fmt.Sprintf("too few replicas are online (%d, and %d needed): the group grants and renews no locks "+
		"while its replicas are away", e.have, e.want)
}

// advice returns the remedy for a client that has declared that many replicas.
func (e *replicasError) advice(declared int) string {
	switch e.problem {
	case tooManyOnline:
		return quorum.ExtraReplicasAdvice(e.have)
	case sharedAddress:
		return quorum.SharedAddressAdvice
	}
	return quorum.MissingReplicasAdvice(declared)
}

// errNewTerm is the error of a request that was executed just when the group began a new term, as after a failover.
var errNewTerm = serverError("TERM the group has begun a new term, and grants no locks until its quarantine is over")

// errRefusedAgain is the error of a request whose batch was rejected in part, and which was too late or met a quarantine when it
// was resent.
var errRefusedAgain = serverError("TRYAGAIN the request had to be sent again, and was then too late or met a quarantine")

// A pendingTermError says that a group cannot vouch for an answer, because it may have to begin a new term first.
type pendingTermError struct{ term quorum.Term }

func (e *pendingTermError) Error() string {
	if e.term.Avoidable {
		return "a replica has connected, and the group grants no locks until a client that takes locks has verified that the " +
			"other replicas stayed attached; it probably needs no quarantine"
	}
	return "the next client that takes locks starts a quarantine, because " + quorum.GuardState{Term: e.term}.QuarantineReason()
}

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
	if replicas, is := errors.AsType[*replicasError](err); is {
		return diagnosis{code: "REPLICAS", advice: replicas.advice(g.declared.Replicas)}
	}
	if _, is := errors.AsType[*pendingTermError](err); is {
		return diagnosis{code: "TERM"}
	}
	d.advice = strings.TrimSuffix(d.advice, withoutGuard) // a group cannot do without the restart guard
	return d
}

package redisnode

import (
	"errors"
	"fmt"
	"strings"

	"github.com/quorumlock/quorumlock/quorum"
)

// A replicasProblem is a reason why a group cannot confirm a batch.
type replicasProblem uint8

const (
	tooFewOnline replicasProblem = iota
	tooFewConfirmed
	tooManyOnline
)

// A replicasError says that a group has the wrong number of working replicas. have is the number that is online, and want
// the number that is needed. With tooManyOnline, want is the number that the client has declared.
type replicasError struct {
	problem    replicasProblem
	have, want int
}

func (e *replicasError) Error() string {
	switch e.problem {
	case tooManyOnline:
		return fmt.Sprintf("the primary has more replicas (%d) than are declared (replicas=%d), so it grants and renews no locks",
			e.have, e.want)
	case tooFewConfirmed:
		return fmt.Sprintf("too few replicas have confirmed in time (%d needed): the group grants and renews no locks "+
			"while its replicas are away", e.want)
	}
	return fmt.Sprintf("too few replicas are online (%d, and %d needed): the group grants and renews no locks "+
		"while its replicas are away", e.have, e.want)
}

func (e *replicasError) diagnosis() diagnosis {
	if e.problem == tooManyOnline {
		return diagnosis{"REPLICAS", false, fmt.Sprintf("declare replicas=%d in all clients, or remove the extra replicas; "+
			"the primary lists a dead replica until repl-timeout has passed", e.have)}
	}
	return diagnosis{"REPLICAS", false, "bring a replica back, or do not declare replicas if the server has none; to keep locking " +
		"while one replica is down, run a second one and declare replicas=2, or use a plain URL with conn_max_lifetime=1s, which is less safe: see docs/replicated-groups.md"}
}

// errNewTerm is the error of a request that was executed just when the group began a new term, as after a failover.
var errNewTerm = serverError("TERM the group has begun a new term, after a failover, a replica's reconnection or an eviction, " +
	"and grants no locks until its quarantine is over")

// A pendingTermError says that a group cannot vouch for an answer, because it may have to begin a new term first.
type pendingTermError struct{ term quorum.Term }

func (e *pendingTermError) Error() string {
	if e.term.Avoidable {
		return "a replica has connected, and the group grants no locks until the other replicas have confirmed that they stayed attached"
	}
	return fmt.Sprintf("the group may have lost locks (cause: %v), so the next client that takes locks starts a quarantine", e.term.Pending)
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
		return &guardError{err: err, ofGroup: true, advice: "a replicated group needs the command WAIT, and INFO with the " +
			"sections server, replication and stats as Redis has them: use another service, or independent servers"}
	}
	return err
}

func (*group) diagnose(err error, d diagnosis) diagnosis {
	if replicas, is := errors.AsType[*replicasError](err); is {
		return replicas.diagnosis()
	}
	if _, is := errors.AsType[*pendingTermError](err); is {
		return diagnosis{code: "TERM"}
	}
	d.advice = strings.TrimSuffix(d.advice, withoutGuard) // a group cannot do without the restart guard
	return d
}

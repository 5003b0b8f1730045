package doctor

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/internal/survey"
)

// This file judges each replica as if it were the primary: would clients reach it, would it accept them and their writes, and would
// the other servers replicate it? Redis replicates neither users nor settings.

const stoppedAfterFailover = "if it is promoted, the group grants and renews no locks"

// onReplicas returns a rule that applies rule to each replica.
func onReplicas(rule func(nodeFacts, survey.Server) []Finding) func(nodeFacts) []Finding {
	return func(s nodeFacts) (found []Finding) {
		for _, replica := range s.Survey.Replicas {
			found = append(found, rule(s, replica)...)
		}
		return found
	}
}

// acceptsLockUser checks that the lock's user can log in to a replica, and may do there what it may do on the primary.
func acceptsLockUser(s nodeFacts, replica survey.Server) []Finding {
	isNew := func(onReplica, onPrimary []string) []string {
		return slices.DeleteFunc(slices.Clone(onReplica), func(missing string) bool { return slices.Contains(onPrimary, missing) })
	}
	missing := lacks(survey.Server{Denied: isNew(replica.Denied, s.Survey.Primary.Denied), Unknown: isNew(replica.Unknown, s.Survey.Primary.Unknown)})
	switch {
	case !replica.HasLogin, replica.Err != nil && replica.Refusal == "" && !replica.Followed:
		return unchecked("whether the replicas accept the lock's user")
	case replica.Refusal != "":
		return finding(Warning, "replica-refuses", fmt.Sprintf("the replica %s refuses the lock's user: %v", replica.Addr, replica.Err),
			stoppedAfterFailover, "give the replica the users, passwords and settings of the primary; Redis does not replicate them")
	case replica.Err != nil:
		return finding(Warning, "replica-unreachable", fmt.Sprintf("this client cannot reach the replica %s: %v", replica.Addr, replica.Err),
			stoppedAfterFailover, "check that the replica runs, that clients can reach the address that it announces, and its TLS settings")
	case missing != "":
		return finding(Warning, "replica-refuses", fmt.Sprintf("on the replica %s, %s", replica.Addr, missing),
			"if it is promoted, locks cannot be acquired, renewed or released", "give the replica the permissions and commands of the primary")
	}
	return nil
}

// integer returns a field of INFO or a setting, or 0 if it is unknown.
func integer(fields map[string]string, name string) int64 {
	n, _ := strconv.ParseInt(fields[name], 10, 64)
	return n
}

// acceptsWrites checks the conditions under which a primary refuses writes, none of which stops a replica.
func acceptsWrites(_ nodeFacts, replica survey.Server) (found []Finding) {
	if limit, used := integer(replica.Info, "maxmemory"), integer(replica.Info, "used_memory"); isAlmostFull(used, limit) {
		found = finding(Warning, "memory", fmt.Sprintf("the replica %s uses %d bytes, and its maxmemory is %d", replica.Addr, used, limit),
			"if it is promoted, it grants no locks while its memory is full", "give the replica the maxmemory of the primary")
	}
	if replica.Info["rdb_last_bgsave_status"] == "err" || replica.Info["aof_last_write_status"] == "err" {
		found = append(found, finding(Warning, "replica-refuses", fmt.Sprintf("the replica %s cannot save to its disk", replica.Addr),
			"if it is promoted, it may refuse all writes (MISCONF)", "read the replica's log, and repair its disk or its setting dir")...)
	}
	return found
}

// hasPrimarysTime checks the assumption that the clocks of a pair agree. The promoted replica compares its own start with a time
// that the old primary has stored.
func hasPrimarysTime(s nodeFacts, replica survey.Server) []Finding {
	primary := s.Survey.Primary
	off := replica.ClockOffset - primary.ClockOffset
	if primary.ClockError == 0 || replica.ClockError == 0 || off.Abs() <= maxClockOffset+primary.ClockError+replica.ClockError {
		return nil
	}
	return finding(Warning, "clock-offset",
		fmt.Sprintf("the clock of the replica %s differs from the primary's by %v", replica.Addr, off.Round(time.Millisecond)),
		"if it is promoted, locks expire at the wrong time, and the replica of a pair may not work alone", "check the time synchronization of both servers")
}

// acceptReplication checks that every server of the group can log in to every other one as its replica.
func acceptReplication(s nodeFacts) (found []Finding) {
	for _, server := range append([]survey.Server{s.Survey.Primary}, s.Survey.Replicas...) {
		if len(server.Rejects) > 0 {
			found = append(found, finding(Warning, "replication-login",
				fmt.Sprintf("%s refuses the masteruser and masterauth of %s", server.Addr, strings.Join(server.Rejects, ", ")),
				"after a failover or a broken link, these servers cannot replicate it, and without replicas the group grants and renews no locks",
				"set masteruser and masterauth on all servers, including the primary, to a user that has +psync +replconf +ping on all of them; "+
					"do not rename these commands")...)
		}
	}
	if slices.ContainsFunc(s.Survey.Replicas, func(r survey.Server) bool { return !r.KnowsReplicationRights }) && len(found) == 0 {
		return unchecked("whether the servers have the permissions to replicate a new primary")
	}
	return found
}

// survivesReplicaRestart reports a combination of Valkey's settings with which one synchronization is counted twice, so that the
// replica that has stayed attached looks new.
func survivesReplicaRestart(s nodeFacts) []Finding {
	config := s.Survey.Primary.Config
	if s.Group.Declared < 2 || config["dual-channel-replication-enabled"] != "yes" || config["repl-diskless-sync-delay"] != "0" {
		return nil
	}
	return finding(Warning, "dual-channel", "dual-channel-replication-enabled is yes, and repl-diskless-sync-delay is 0",
		"each full synchronization of a replica starts a quarantine", "raise repl-diskless-sync-delay to its default of 5, on all servers")
}

package operator

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/survey"
	"github.com/quorumlock/quorumlock/quorum"
)

// This file finds out which commands a server would refuse, without changing anything. A replica rejects every write, so a trial
// lock is impossible there. But Redis checks that a command exists, and that the user may run it, before it checks the server's
// role, the key's slot or the values of the arguments.

// A rightsCheck is a command whose arguments are invalid, or leave it nothing to do. key is the key whose permission it tests, or "".
type rightsCheck struct {
	key     string
	command []any
}

// lockChecks returns a check for each command and key that acquiring, renewing and releasing need.
func (v *surveyor) lockChecks() []rightsCheck {
	lock, meta := v.LockPrefix+v.Key, v.MetaKey
	token := ownPrefix + v.LockPrefix + "token:" + lock
	checks := append([]rightsCheck{
		{lock, []any{"eval", "return 1", 1, lock}},
		{lock, []any{"evalsha", strings.Repeat("0", 40), 1, lock}},
		{"", []any{"time"}},
		{lock, []any{"get", lock}},
		{lock, []any{"set", lock, "", "px", 0}},
		{lock, []any{"pttl", lock}},
		{lock, []any{"pexpire", lock, "never"}},
		{"", []any{"del", lock + ":" + rand.Text()}}, // the lock itself may be in use
		{token, []any{"set", token, "", "px", 0}},
	}, v.metaChecks()...)
	if v.Guarded {
		checks = append(checks, rightsCheck{meta, []any{"hdel", meta, ""}}, rightsCheck{"", []any{"info", "cluster"}})
	}
	if v.Group != nil && v.Group.Replicas > 0 {
		checks = append(checks, rightsCheck{"", []any{"wait", 0, 1}})
	}
	if v.Group != nil && v.Group.Tag != "" {
		checks = append(checks, rightsCheck{"", []any{"cluster", "slots"}})
	}
	return checks
}

// metaChecks returns a check for each command that fencing tokens need on the hash with the node's state.
func (s *Server) metaChecks() []rightsCheck {
	return []rightsCheck{{s.MetaKey, []any{"hmget", s.MetaKey, ""}}, {s.MetaKey, []any{"hset", s.MetaKey, "a", "b", "without a value"}}}
}

// checkTokenRights returns an error if the server refuses what the fencing tokens of all locks need. It cannot check the counters,
// whose keys depend on the locks' names. The error does not quote the reply: a denied key would pass for one of a single lock.
func (s *Server) checkTokenRights(ctx context.Context) error {
	client, closeClient := s.cancelableClient(ctx)
	defer closeClient()
	for _, err := range send(ctx, client, s.metaChecks()) {
		if s.Code(err) != "NOPERM" && !isUnknownCommand(err) {
			continue
		}
		err = s.Failure(err, "+hmget +hset ~"+s.MetaKey+" and the token counters of its locks, or do without tokens (WithoutToken)")
		if failure, is := errors.AsType[*quorum.NodeError](err); is {
			failure.Err = fmt.Errorf("the Redis user cannot get fencing tokens (%s)", failure.Advice)
		}
		return err
	}
	return nil
}

// send returns the error of each check.
func send(ctx context.Context, client *redis.Client, checks []rightsCheck) (errs []error) {
	replies, _ := client.Pipelined(ctx, func(p redis.Pipeliner) error { // most checks fail by design
		for _, check := range checks {
			p.Do(ctx, check.command...)
		}
		return nil
	})
	for _, reply := range replies {
		errs = append(errs, reply.Err())
	}
	return errs
}

// checkRights sets to.Denied and to.Unknown.
func (v *surveyor) checkRights(ctx context.Context, client *redis.Client, to *survey.Server) {
	checks := v.lockChecks()
	for i, err := range send(ctx, client, checks) {
		switch p := checks[i]; {
		case isUnknownCommand(err):
			to.Unknown = append(to.Unknown, strings.ToUpper(fmt.Sprint(p.command[0])))
		case !redis.HasErrorPrefix(err, "NOPERM"):
		case strings.Contains(err.Error(), "to run the"):
			to.Denied = append(to.Denied, aclRule(p.command))
		case p.key != "":
			to.Denied = append(to.Denied, "~"+p.key)
		}
	}
	to.Denied, to.Unknown = distinct(to.Denied), distinct(to.Unknown)
}

// aclRule returns the rule that allows a command.
func aclRule(command []any) string {
	if slices.Contains([]any{"client", "cluster", "config", "sentinel"}, command[0]) {
		return fmt.Sprintf("+%s|%s", command[0], command[1])
	}
	return fmt.Sprintf("+%s", command[0])
}

// promotion is the transaction with which Sentinel promotes a replica. If the server refuses one command, it executes none.
var promotion = [][]any{{"multi"}, {"slaveof", "no", "one"}, {"config", "rewrite"}, {"client", "kill", "type", "normal"}, {"exec"}}

// monitoring has the commands with which Sentinel watches a server, and tells the other Sentinels of a new primary.
var monitoring = [][]any{{"ping"}, {"info"}, {"publish", helloChannel, ""}, {"subscribe", helloChannel}}

// checkPromotion sets replica.UnknownToSentinel and replica.SentinelRights.
func (v *surveyor) checkPromotion(ctx context.Context, client *redis.Client, replica *survey.Server) {
	// The number of arguments is wrong, which Redis notices before it checks a permission.
	var checks []rightsCheck
	for _, command := range [][]any{{"multi", ""}, {"slaveof"}, {"config"}, {"client"}, {"exec", ""}, {"publish"}, {"subscribe"}} {
		checks = append(checks, rightsCheck{command: command})
	}
	for i, err := range send(ctx, client, checks) {
		if isUnknownCommand(err) {
			replica.UnknownToSentinel = append(replica.UnknownToSentinel, strings.ToUpper(fmt.Sprint(checks[i].command[0])))
		}
	}
	if mayDryRun(ctx, client) {
		replica.SentinelRights = rightsOfSentinels(ctx, client, slices.Concat(promotion, monitoring))
	}
}

// mayDryRun reports whether the user may look up the permissions of other clients. It leaves no denial in the ACL LOG.
func mayDryRun(ctx context.Context, client *redis.Client) bool {
	const script = "return redis.acl_check_cmd('CLIENT', 'LIST') and redis.acl_check_cmd('ACL', 'DRYRUN', 'user', 'command') and 1 or 0"
	allowed, _ := client.Eval(ctx, script, nil).Bool() // fails before Redis 7, which has no ACL DRYRUN either
	return allowed
}

// sentinelUser matches the user of a Sentinel's connection in CLIENT LIST.
var sentinelUser = regexp.MustCompile(` name=sentinel-\w+-cmd .* user=(\S+)`)

// rightsOfSentinels returns which of the commands the Sentinels that are connected to a server may not run there.
func rightsOfSentinels(ctx context.Context, client *redis.Client, commands [][]any) (rights survey.Rights) {
	clients, _ := client.Do(ctx, "client", "list", "type", "normal").Text() // after an error, the rights stay unknown
	var users []string
	for _, found := range sentinelUser.FindAllStringSubmatch(clients, -1) {
		users = append(users, found[1])
	}
	for _, user := range distinct(users) {
		one := rightsOf(ctx, client, user, commands)
		rights = survey.Rights{Known: one.Known, Denied: distinct(append(rights.Denied, one.Denied...))}
	}
	return rights
}

// rightsOf returns which of the commands user may not run.
func rightsOf(ctx context.Context, client *redis.Client, user string, commands [][]any) (rights survey.Rights) {
	for _, command := range commands {
		verdict, err := client.Do(ctx, append([]any{"acl", "dryrun", user}, command...)...).Text()
		switch {
		case err != nil:
			return rights
		case strings.Contains(verdict, "channel"):
			rights.Denied = append(rights.Denied, "&"+helloChannel)
		case verdict != "OK":
			rights.Denied = append(rights.Denied, aclRule(command))
		}
	}
	rights.Known = true
	return rights
}

// tryRenewal sets the expiry of quorum.ProbeKey in a script, as a renewal does. The key need not exist.
func (s *Server) tryRenewal(ctx context.Context) error {
	client, closeClient := s.cancelableClient(ctx)
	defer closeClient()
	const script = "redis.call('PTTL', KEYS[1]) return redis.call('PEXPIRE', KEYS[1], 1)"
	if err := client.Eval(ctx, script, []string{ownPrefix + s.LockPrefix + "probe"}).Err(); err != nil {
		return s.Failure(err)
	}
	return nil
}

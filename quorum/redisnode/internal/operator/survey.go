package operator

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/survey"
	"github.com/quorumlock/quorumlock/quorum"
)

// surveyedSettings are the patterns of the settings that a survey reads. Before Redis 7, CONFIG GET takes only one.
var surveyedSettings = []string{"min-replicas-to-write", "cluster-*", "repl-diskless-sync*", "dual-channel-*", "tls-replication"}

// A surveyor collects a survey.Report. Each of its steps asks its servers at the same time, and takes at most replyTimeout.
type surveyor struct {
	*Server
	survey.Request
	// seen is what Examine, the Sentinels and the trial lock have shown.
	seen *quorum.NodeExamination

	// mu guards logins and views.
	mu sync.Mutex
	// logins holds the credentials with which each server logs in to its primary, by address. They never leave the surveyor.
	logins map[string]replicationLogin
	views  map[string]map[string]survey.Member
}

// Survey asks the node's server for the permissions of the lock's user. On a replicated group it also asks the replicas, and the
// Sentinels or the Cluster's other primaries, even if the primary is down. It changes nothing.
func (s *Server) Survey(ctx context.Context, request survey.Request, seen *quorum.NodeExamination) (r survey.Report) {
	switch {
	case request.OnlyRenewal:
		return survey.Report{RenewErr: s.tryRenewal(ctx)}
	case request.OnlyTokens:
		return survey.Report{TokenErr: s.checkTokenRights(ctx)}
	}
	r = s.surveyServers(ctx, request, seen)
	if seen.RunID != "" && !seen.IsSentinel && !s.BehindSentinel && (s.Group == nil || s.Group.Sentinel == nil && s.Group.Tag == "") {
		r.RunIDs = s.findTwoPrimaries(ctx)
	}
	return r
}

// surveyServers is Survey for a complete report, except for its RunIDs.
func (s *Server) surveyServers(ctx context.Context, request survey.Request, seen *quorum.NodeExamination) (r survey.Report) {
	v := &surveyor{Server: s, Request: request, seen: seen}
	v.logins, v.views = make(map[string]replicationLogin), make(map[string]map[string]survey.Member)
	var shard, shardOfSeeds shard
	var seeds []survey.Server
	together(ctx, func(ctx context.Context) { r.Sentinels = v.askSentinels(ctx) }, func(ctx context.Context) {
		seeds, shardOfSeeds = v.askSeeds(ctx)
	}, func(ctx context.Context) {
		if !seen.Told || seen.IsSentinel {
			return
		}
		client, closeClient := s.cancelableClient(ctx)
		defer closeClient()
		r.Primary = survey.Server{Addr: s.Options.Addr, HasLogin: true}
		if seen.Group != nil {
			r.Primary.Addr = seen.Group.Primary
			v.readState(ctx, client, &r.Primary)
			shard = v.askForShard(ctx, client, r.Primary.Addr)
		}
		v.checkRights(ctx, client, &r.Primary)
	})
	if s.Group == nil {
		return r
	}
	if shard.primaryID == "" {
		shard = shardOfSeeds
	}
	online := countReplicas(parseReplicas(r.Primary.Info), new(quorum.GroupExamination))
	r.Replicas = v.listReplicas(online, r.Sentinels, shard)
	var steps []func(context.Context)
	for i := range r.Replicas {
		steps = append(steps, func(ctx context.Context) { v.askReplica(ctx, &r.Replicas[i]) })
	}
	for i := range shard.voters {
		steps = append(steps, func(ctx context.Context) { v.askVoter(ctx, &shard.voters[i]) })
	}
	if s.Group.Direct {
		together(ctx, steps...)
		v.checkReplicationLogins(ctx, &r)
	}
	if seen.Told && len(r.Replicas) > len(online) { // a replica that is simply down is reported as missing
		r.Replicas = slices.DeleteFunc(r.Replicas, func(replica survey.Server) bool {
			return replica.Err != nil && replica.Refusal == "" && !slices.Contains(online, replica.Addr)
		})
	}
	r.Cluster = shard.report(seeds, v.views)
	return r
}

// together runs the steps concurrently, for at most replyTimeout.
func together(ctx context.Context, steps ...func(context.Context)) {
	ctx, cancel := context.WithTimeout(ctx, replyTimeout)
	defer cancel()
	var all sync.WaitGroup
	for _, step := range steps {
		all.Go(func() { step(ctx) })
	}
	all.Wait()
}

// listReplicas returns the replicas to ask, at the addresses that clients would use after a failover if those are known. online has
// the addresses that the primary lists. If replicas are missing there, the Sentinels or the Cluster may know them.
func (v *surveyor) listReplicas(online []string, sentinels []survey.Sentinel, shard shard) (replicas []survey.Server) {
	addresses, followed := slices.Clone(online), v.Group.Sentinel != nil
	switch {
	case shard.primaryID != "" && len(shard.replicas) >= len(online): // CLUSTER SLOTS leaves out a replica that is new
		addresses, followed = shard.replicas, true
	case len(online) < v.Group.Replicas:
		for _, sentinel := range sentinels {
			for _, replica := range sentinel.Replicas {
				addresses = append(addresses, replica.Addr)
			}
		}
	}
	for _, address := range distinct(addresses) {
		replicas = append(replicas, survey.Server{Addr: address, Followed: followed && v.Group.Direct})
	}
	return replicas
}

var errInvalidAddress = errors.New("the address or the options are invalid")

// hasLoginElsewhere reports whether the other servers get the same credentials as the node's own, which may be none.
func (v *surveyor) hasLoginElsewhere() bool {
	return v.sendsLogin() || !v.logsIn() && v.Group.OnConnect == nil
}

// visit logs in to another server of the deployment as the lock's user, and calls f unless that fails.
func (v *surveyor) visit(ctx context.Context, to *survey.Server, f func(*redis.Client)) {
	to.Err, to.HasLogin = errInvalidAddress, v.hasLoginElsewhere()
	if !validAddress.MatchString(to.Addr) { // a Cluster names a server "?" if it lacks the preferred kind of address
		return
	}
	v.Group.Ask(v.replicaOptions(to.Addr), func(client *redis.Client) {
		// INFO is the cheapest command that the user of a group must be allowed to run. checkRights reports if it is not.
		err := client.Info(ctx, "cluster").Err()
		switch code := v.Code(err); {
		case err == nil, code == "NOPERM" && strings.Contains(err.Error(), "'info"), isUnknownCommand(err):
			to.Err = nil
			f(client)
		case code != "":
			to.Err, to.Refusal = replyError(err), code
		default:
			to.Err = err
		}
	})
}

// replyError returns an error reply without the arguments that it may quote, which could include a password.
func replyError(err error) error {
	text, _, _ := strings.Cut(err.Error(), ", with args beginning with")
	return errors.New(text)
}

func isUnknownCommand(err error) bool {
	return err != nil && strings.Contains(err.Error(), "unknown command")
}

func (v *surveyor) askReplica(ctx context.Context, replica *survey.Server) {
	v.visit(ctx, replica, func(client *redis.Client) {
		v.readState(ctx, client, replica)
		v.checkRights(ctx, client, replica)
		if v.Group.Sentinel != nil || v.seen.Watched {
			v.checkPromotion(ctx, client, replica)
		}
	})
}

// readState reads the server's INFO, settings and clock, and its view of a Cluster. It leaves out the commands that the primary has
// refused, so that they cause no further entries in the ACL LOG.
func (v *surveyor) readState(ctx context.Context, client *redis.Client, to *survey.Server) {
	var info *redis.StringCmd
	var settings []*redis.MapStringStringCmd
	_, _ = client.Pipelined(ctx, func(p redis.Pipeliner) error { // what fails stays unknown
		info = p.Info(ctx)
		for _, pattern := range surveyedSettings {
			if !slices.Contains(v.seen.Refused, "CONFIG GET") {
				settings = append(settings, p.ConfigGet(ctx, pattern))
			}
		}
		return nil
	})
	to.Info, to.Config = infoFields(info.Val()), make(map[string]string)
	for _, setting := range settings {
		maps.Copy(to.Config, setting.Val())
	}
	v.readReplicationLogin(ctx, client, to)
	sent := time.Now()
	if now, err := client.Time(ctx).Result(); err == nil {
		to.ClockError = time.Since(sent) / 2
		to.ClockOffset = now.Sub(sent) - to.ClockError
	}
	v.readView(ctx, client)
}

package operator

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lookup"
)

// ExamineSentinels asks each Sentinel of the URL about the group. It returns nil without a Sentinel URL, and if the application's
// Dialer makes the connections.
func (s *Server) ExamineSentinels(ctx context.Context) []quorum.SentinelExamination {
	if s.Group == nil || s.Group.Sentinel == nil || !s.Group.Direct {
		return nil
	}
	addresses := distinct(s.Group.Sentinel.SentinelAddrs)
	found := make([]quorum.SentinelExamination, len(addresses))
	var all sync.WaitGroup
	for i, address := range addresses {
		found[i] = quorum.SentinelExamination{Addr: address, Err: errInvalidAddress}
		all.Go(func() {
			s.Group.Ask(s.sentinelOptions(address), func(sentinel *redis.Client) { found[i].Err = s.askSentinel(ctx, sentinel, &found[i]) })
		})
	}
	all.Wait()
	return found
}

// sentinelOptions returns the options for the Sentinel at address.
func (s *Server) sentinelOptions(address string) *redis.Options {
	f := s.Group.Sentinel
	return &redis.Options{
		Addr: address, TLSConfig: s.Options.TLSConfig,
		Username: f.SentinelUsername, Password: f.SentinelPassword, AuthEmptyPassword: f.SentinelAuthEmptyPassword,
	}
}

// askSentinel fills in x, and returns why the Sentinel names no primary, or nil.
func (s *Server) askSentinel(ctx context.Context, sentinel *redis.Client, x *quorum.SentinelExamination) error {
	name := s.Group.Sentinel.MasterName
	primary, err := sentinel.Do(ctx, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", name).StringSlice()
	switch {
	case errors.Is(err, redis.Nil):
		return lookup.ErrUnknownName
	case err != nil && s.Code(err) != "":
		return refusal(s.Code(err))
	case err != nil:
		return err
	case len(primary) != 2 || !validAddress.MatchString(net.JoinHostPort(primary[0], primary[1])):
		return malformed("not an address")
	}
	x.Primary = net.JoinHostPort(primary[0], primary[1])

	master := redis.NewMapStringStringCmd(ctx, "SENTINEL", "MASTER", name)
	_ = sentinel.Process(ctx, master) // after an error, the timeout stays unknown
	x.FailureTimeout = milliseconds(master.Val()["down-after-milliseconds"])

	err = sentinel.Do(ctx, "SENTINEL", "CKQUORUM", name).Err()
	x.NoQuorum = err != nil && strings.HasPrefix(err.Error(), "NOQUORUM")
	x.QuorumKnown = err == nil || x.NoQuorum
	return nil
}

// A refusal is the code of an error reply. It leaves out the text, which could quote a password.
type refusal string

func (r refusal) Error() string { return "it replies with the error " + string(r) }

// RedisError marks the error as a reply.
func (refusal) RedisError() {}

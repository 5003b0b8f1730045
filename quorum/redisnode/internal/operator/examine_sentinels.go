package operator

import (
	"context"
	"errors"
	"math"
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
	f := s.Group.Sentinel
	addresses := distinct(f.SentinelAddrs)
	found := make([]quorum.SentinelExamination, len(addresses))
	var all sync.WaitGroup
	for i, address := range addresses {
		opts := &redis.Options{
			Addr: address, TLSConfig: s.Options.TLSConfig,
			Username: f.SentinelUsername, Password: f.SentinelPassword, AuthEmptyPassword: f.SentinelAuthEmptyPassword,
		}
		found[i] = quorum.SentinelExamination{Addr: address, Err: errors.New("the address or the options are invalid")}
		all.Go(func() {
			s.Group.Ask(opts, func(sentinel *redis.Client) { found[i].Err = s.askSentinel(ctx, sentinel, &found[i]) })
		})
	}
	all.Wait()
	return found
}

// askSentinel fills in x, and returns why the Sentinel names no primary, or nil.
func (s *Server) askSentinel(ctx context.Context, sentinel *redis.Client, x *quorum.SentinelExamination) error {
	name := s.Group.Sentinel.MasterName
	primary, err := sentinel.Do(ctx, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", name).StringSlice()
	switch {
	case errors.Is(err, redis.Nil):
		return lookup.ErrUnknownName
	case err != nil && s.Code(err) != "":
		return errors.New("it replies with the error " + s.Code(err)) // the text of the reply could quote a password
	case err != nil:
		return err
	case len(primary) != 2 || !validAddress.MatchString(net.JoinHostPort(primary[0], primary[1])):
		return malformed("not an address")
	}
	x.Primary = net.JoinHostPort(primary[0], primary[1])

	master := redis.NewMapStringStringCmd(ctx, "SENTINEL", "MASTER", name)
	_ = sentinel.Process(ctx, master) // after an error, the timeout stays unknown
	x.FailureTimeout = duration(number(master.Val()["down-after-milliseconds"], math.MaxInt64))

	err = sentinel.Do(ctx, "SENTINEL", "CKQUORUM", name).Err()
	x.NoQuorum = err != nil && strings.HasPrefix(err.Error(), "NOQUORUM")
	x.QuorumKnown = err == nil || x.NoQuorum
	return nil
}

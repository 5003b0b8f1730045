package lookup

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"sync"

	"github.com/redis/go-redis/v9"
)

// Sentinels asks Sentinels about one primary. Only SENTINEL GET-MASTER-ADDR-BY-NAME must be allowed. SENTINEL SENTINELS and
// SENTINEL MYID (Redis 6.2) supply the IDs, and SENTINEL MASTER the epoch.
type Sentinels struct {
	MasterName string

	// refused has a refusal as a key for each optional command that must not be sent again, because every denial is entered in
	// the Sentinel's ACL LOG.
	refused sync.Map
}

type refusal struct{ addr, subcommand string }

// Ask asks the Sentinel that client is connected to, in one round trip.
func (s *Sentinels) Ask(ctx context.Context, client *redis.Client) (Reply, error) {
	var (
		addr = client.Options().Addr
		// The epoch is read first, so that a failover in between cannot make the old primary look new. The address in the same
		// reply is of no use: it stays the old one until the failover has reconfigured all replicas.
		master  = redis.NewMapStringStringCmd(ctx, "sentinel", "master", s.MasterName)
		primary = redis.NewStringSliceCmd(ctx, "sentinel", "get-master-addr-by-name", s.MasterName)
		peers   = redis.NewMapStringStringSliceCmd(ctx, "sentinel", "sentinels", s.MasterName)
		ownID   = redis.NewStringCmd(ctx, "sentinel", "myid")
	)
	refusalOf := func(cmd redis.Cmder) refusal { return refusal{addr, cmd.Args()[1].(string)} }
	pipeline := client.Pipeline()
	for _, cmd := range []redis.Cmder{master, primary, peers, ownID} {
		if _, refused := s.refused.Load(refusalOf(cmd)); !refused {
			_ = pipeline.Process(ctx, cmd) // only queues the command
		}
	}
	_, err := pipeline.Exec(ctx)
	switch _, isReply := errors.AsType[redis.Error](err); {
	case err != nil && !isReply:
		return Reply{}, err
	case errors.Is(primary.Err(), redis.Nil):
		return Reply{}, ErrUnknownName
	case primary.Err() != nil:
		return Reply{}, primary.Err()
	case len(primary.Val()) != 2:
		return Reply{}, errors.Join(err, errors.New("the reply is no address"))
	}
	for _, optional := range []redis.Cmder{master, peers, ownID} {
		if err := optional.Err(); err != nil && strings.HasPrefix(err.Error(), "NOPERM ") {
			s.refused.Store(refusalOf(optional), true)
		}
	}
	return sentinelReply(primary.Val(), master.Val(), peers.Val(), ownID.Val())
}

func sentinelReply(primary []string, master map[string]string, peers []map[string]string, ownID string) (r Reply, err error) {
	if r.Primary, err = joinAddress(primary[0], primary[1]); err != nil {
		return r, err
	}
	if r.Epoch, err = strconv.ParseInt(master["config-epoch"], 10, 64); err != nil {
		r.Epoch = NoEpoch
	}
	if ownID != "" {
		r.IDs = append(r.IDs, ownID)
	}
	for _, peer := range peers {
		if id := peer["runid"]; id != "" {
			r.IDs = append(r.IDs, id)
		}
		if addr, err := joinAddress(peer["ip"], peer["port"]); err == nil {
			r.Peers = append(r.Peers, addr)
		}
	}
	r.Partial = len(r.IDs) < 2
	return r, nil
}

package operator

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	// addressTrials is how many connections findTwoPrimaries opens. A balancer that chooses between two servers at random goes
	// unnoticed once in 30,000 checks.
	addressTrials = 16
	// addressTime limits these trials, so that they do not hold up the check of a distant server.
	addressTime = time.Second
)

// findTwoPrimaries returns the run_ids of two primaries to which the server's address leads, or nil if it finds only one. The
// first one must still reply after the second has, because a restart or a failover changes the run_id too.
func (s *Server) findTwoPrimaries(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, addressTime)
	defer cancel()
	var first *redis.Conn
	var firstID string
	for i := 0; i < addressTrials && ctx.Err() == nil; i++ {
		client, closeClient := s.cancelableClient(ctx)
		cn := client.Conn() // unlike a client, it never reconnects
		id, err := primaryRunID(ctx, cn)
		if id != "" && first == nil {
			first, firstID = cn, id
			defer closeClient() //nolint:gocritic // happens once
			continue
		}
		closeClient()
		switch {
		case err != nil:
			return nil
		case id != "" && id != firstID:
			if again, _ := primaryRunID(ctx, first); again != firstID {
				return nil
			}
			return []string{firstID, id}
		}
	}
	return nil
}

// primaryRunID returns the run_id of the server on cn, or "" if that server is a replica.
func primaryRunID(ctx context.Context, cn *redis.Conn) (string, error) {
	info, err := cn.Info(ctx).Result()
	if fields := infoFields(info); fields["role"] == "master" {
		return fields["run_id"], nil
	}
	return "", err
}

package connect

import (
	"context"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

// databasesTimeout limits the connection and the request of DatabaseWarning together.
const databasesTimeout = 2 * time.Second

// DatabaseWarning returns a warning if the server of a lock node has keys in other databases than the node's own. It
// returns "" otherwise, and also if the server does not reply or denies INFO: the warning is only a hint.
func DatabaseWarning(ctx context.Context, e *redisnode.Endpoint) string {
	node, err := e.NewNode(clock.System())
	if err != nil {
		return ""
	}
	defer node.Close() //nolint:errcheck // a failed Close loses nothing: the node was only used to read
	ctx, cancel := context.WithTimeout(ctx, databasesTimeout)
	defer cancel()
	others, _ := node.OtherDatabases(ctx) // empty after an error
	found, risk, fix := others.Warning()
	if found == "" {
		return ""
	}
	return fmt.Sprintf("node %s: %s: %s; %s", e.Name(), found, risk, fix)
}

package locks

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/notice"
)

// FindByKey returns the name and the holder label of the lock that a node stores under a Redis key with the given value. The name
// is empty if the Manager reaches that lock under no name. An error means that the nodes' replies do not show whether it does.
//
// A key is the lock's name after a hash tag and a namespace, each of which is optional and ends with a colon. So FindByKey tries
// the whole key and each suffix that follows a colon, until a node reports the value under that name.
func (m *Manager) FindByKey(ctx context.Context, key, value string) (name, holder string, err error) {
	for name, more := key, true; more; _, name, more = strings.Cut(name, ":") {
		if ctx.Err() != nil {
			return "", "", ctx.Err()
		}
		s, failed := m.locker.Status(ctx, name)
		// The Manager reaches no lock under a name that is invalid, or that its Redis user may not access.
		_, unusable := errors.AsType[*redlock.ConfigError](failed)
		for _, node := range s.Nodes {
			if node.Value == value { // one node's reply is enough, even without a quorum
				return name, node.Holder, nil
			}
			unusable = unusable || notice.IsDenied(node.Err)
		}
		if !unusable {
			err = cmp.Or(err, failed)
		}
	}
	return "", "", err
}

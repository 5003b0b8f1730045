package locks

import (
	"context"
	"strings"
)

// FindByKey returns the name and the holder label of the lock that a node stores under a Redis key with the given value. found
// is false if the Manager reaches that lock under no name, or if the nodes that have it do not reply.
//
// A key is the lock's name after a hash tag and a namespace, each of which is optional and ends with a colon. A value is unique
// to one acquisition, so the name is that end of the key under which a node reports the value.
func (m *Manager) FindByKey(ctx context.Context, key, value string) (name, holder string, found bool) {
	for name, more := key, true; more && ctx.Err() == nil; _, name, more = strings.Cut(name, ":") {
		s, _ := m.locker.Status(ctx, name) // one node's reply is enough, so a missing quorum does not matter
		for _, node := range s.Nodes {
			if node.Value == value {
				return name, node.Holder, true
			}
		}
	}
	return "", "", false
}

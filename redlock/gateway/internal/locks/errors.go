package locks

import (
	"errors"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/gateway/internal/resp"
)

// Error replies. The first word of each is a code that tells the client what to do.
const (
	errSlowLookup resp.Error = "TRYAGAIN finding the lock took too long, so it was not released: try again"
	// ErrLate is the reply to a command that is not executed because its client has given up waiting for the reply.
	ErrLate           resp.Error = "TRYAGAIN the command was delayed for too long and was not executed: try again"
	errContested      resp.Error = "TRYAGAIN several gateways are acquiring or extending the lock for this owner at once: try again"
	errSplit          resp.Error = "NOQUORUM no client has a majority of the lock nodes, because several clients compete for the lock or have left keys behind: try again later, or remove the keys with redlock release --force"
	errClientGone     resp.Error = "TRYAGAIN the connection was closed before the reply, so the lock was released: try again"
	errSlowNodes      resp.Error = "NOQUORUM the lock nodes took too long for this expiry, so the lock was released: try again later, or choose a longer expiry"
	errOwnLease       resp.Error = "ERR waiting would deadlock, because the owner holds this lock in the other mode (shared or exclusive): release it first"
	errAlreadyReads   resp.Error = "ERR the owner already holds a shared lease, and a writer is waiting: extend that lease, or release it first"
	errNotGatewayLock resp.Error = "ERR the lock was not acquired through a gateway, so the gateway cannot change it: let its holder release it, or run redlock release --force"
)

// notOwner reports whether err means that the owner does not hold the lock.
func notOwner(err error) bool {
	return errors.Is(err, redlock.ErrLost) || errors.Is(err, redlock.ErrHeld)
}

// unlessHeld returns err, or nil if err means that other owners hold the lock or compete for it, which is not an error.
func unlessHeld(err error) error {
	if errors.Is(err, redlock.ErrHeld) {
		return nil
	}
	return err
}

// isQuarantine reports whether err means that too many nodes are in quarantine.
func isQuarantine(err error) bool {
	_, is := errors.AsType[*redlock.QuarantineError](err)
	return is
}

// isLostOrReleased reports whether err means that this process no longer holds the lease.
func isLostOrReleased(err error) bool {
	return errors.Is(err, redlock.ErrLost) || errors.Is(err, redlock.ErrReleased)
}

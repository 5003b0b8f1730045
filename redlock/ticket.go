package redlock

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/waiting"
)

// Ticket returns an opaque string that another process can pass to [Locker.Resume] to take this lease over. Anyone who has
// the ticket can extend and release the lease, so keep it as safe as the lock itself. To hand the lease over and stop using
// it here, call [Lease.Detach]. A shared lease has no ticket, so the result is empty.
func (l *Lease) Ticket() string {
	if !l.cfg.kind.traits().canTransfer {
		return ""
	}
	return newTicket(l.claim.Token(), l.claim.Key(), l.claim.Value())
}

// Detach gives the lease up without releasing the lock, so that another process can continue it: pass the ticket to
// [Locker.Resume] there. Finish your work first. In this process the lease ends, with [ErrReleased] as the cause of its
// context, and the nodes keep the lock for the rest of its TTL. A later [Lease.Release], such as a deferred call or the
// release by [Locker.Do], does nothing and returns nil.
//
// Errors: [ErrLost], [ErrReleased] or [ErrClosed] if the lease had ended before; [*ConfigError] for a shared lease, which
// stays held.
func (l *Lease) Detach() (ticket string, err error) {
	if err := l.cfg.checkTransfer(); err != nil {
		return "", err
	}
	now := l.locker.now() // read first, so that the lease is known to be valid at the reported time
	if err := l.ended(); err != nil {
		return "", err
	}
	if !l.end(stateReleased, ErrReleased) {
		return "", l.ended()
	}
	l.claim.Abandon()
	l.locker.sched.Remove(l)
	// Wake the next local waiter: it is not on the nodes' waiter lists yet, so no node would notify it of a release.
	l.locker.queues.Wake(l.queue)
	l.locker.counters.released.Add(1)
	l.reportReleased(now, ReleasedEvent{Detached: true})
	return l.Ticket(), nil
}

// Resume takes over the lease of another process, given its [Lease.Ticket]. That process must have stopped using the lease.
// Resume extends the lease and continues to renew it. The ticket does not contain the TTL and the other settings: pass them
// in opts, as for Acquire. Resume calls the Resumed hook, not Acquired; see [Hooks].
//
// The lease keeps its token. If the ticket has none, because it comes from [Locker.Status] or from a lease [WithoutToken],
// the lease gets a new token, greater than all earlier tokens.
//
// Resume a ticket only once: a second process that resumes the same ticket shares the lease and its token with the first,
// and neither notices. If the ticket may arrive twice, as from a message queue, use [Locker.Recover] instead: the later call
// gets a greater token, and the earlier lease ends.
//
// Resume takes two round trips: it extends the lease only after enough nodes have confirmed that they still have it.
//
// Errors: [ErrLost] if too few nodes still have the lease; [ErrNoQuorum], also as a [*QuarantineError] if the lease has a
// quorum only together with nodes in quarantine (see [WithStillHeld]); [*ConfigError]; [ErrClosed]; the error of ctx.
func (l *Locker) Resume(ctx context.Context, ticket string, opts ...AcquireOption) (*Lease, error) {
	token, key, value, err := l.parseOwnTicket(ticket)
	if err != nil {
		return nil, err
	}
	name := l.nameOf(key)
	lock, _ := splitPermitName(name)
	c, err := l.begin(ctx, lock, opts)
	if err != nil {
		return nil, err
	}
	defer l.calls.Done()
	if err := c.cfg.checkTransfer(); err != nil {
		return nil, err
	}
	c.cfg.kind.pin(l, c, name)
	claim, err := l.engine.Resume(ctx, key, value, token, l.claimParams(&c.Call, waiting.Try{}, c.list))
	if err != nil {
		return nil, l.fromEngine(name, err)
	}
	return l.startLease(ctx, c, claim, origin{how: byResume, ticketToken: token})
}

// ConfirmTicket checks on nodes that are not in quarantine that the lease of a ticket is still held, and returns the longest time
// that it can last unless it is extended. A ticket from [Locker.FindTicket] or [Locker.Status] needs that check before you
// rely on its permit or its time. ConfirmTicket changes nothing. Only programs in which several processes act for one holder,
// such as package gateway, need it.
//
// With [WithStillHeld], the caller asserts that the ticket's holder has some permit of the semaphore. A permit that was acquired
// with [WithAnySlot] then passes during a quarantine too, if every node replies and none has another lease for that permit. left
// is 0 in that case. Of the other options, only [WithTTL] has an effect: it determines how long the nodes have to reply.
//
// Errors: the same as for [Locker.Resume].
func (l *Locker) ConfirmTicket(ctx context.Context, ticket string, opts ...AcquireOption) (left time.Duration, err error) {
	_, key, value, err := l.parseOwnTicket(ticket)
	if err != nil {
		return 0, err
	}
	name, _ := splitPermitName(l.nameOf(key))
	cfg, err := l.validateCall(ctx, name, opts)
	if err != nil {
		return 0, err
	}
	if left, err = l.engine.Confirm(ctx, key, value, cfg.stillHeld && hasAnySlotMark(value), l.cfg.nodeTimeout(cfg.ttl)); err != nil {
		return 0, l.fromEngine(l.nameOf(key), err)
	}
	return left, nil
}

// parseOwnTicket is parseTicket for a ticket that this Locker can use. Its error is a [*ConfigError].
func (l *Locker) parseOwnTicket(ticket string) (token uint64, key, value string, err error) {
	switch token, key, value, err = parseTicket(ticket); {
	case err != nil:
		err = configError(err)
	case l.keyOf(l.nameOf(key)) != key:
		err = configError(fmt.Errorf("ticket is for %q, which is not in the namespace %q", key, l.cfg.namespace))
	case value == quorum.SharedValue: // older clients issue tickets even for locks held by readers
		err = transferError("the ticket is for a shared lease")
	}
	return token, key, value, err
}

// LatestToken asks the nodes for the greatest fencing token that has been issued for this lease. The result differs from
// [Lease.Token] if another process has resumed the lease with a ticket from [Locker.FindTicket] or [Locker.Status], and so
// got a new token. It may also be greater once the lease is older than twice MaxTTL. It is always less than the token of the
// next holder. Only programs in which several processes act for one holder, such as package gateway, need LatestToken.
//
// ok is false if a majority of the nodes cannot confirm a token: they do not reply, have restarted, or no longer have the
// lease. Resume the lease with a ticket from FindTicket then, which issues a new token. ok is also false for a lease without a
// token.
//
// Errors: [ErrLost]; [ErrReleased]; [ErrClosed]; the error of ctx.
func (l *Lease) LatestToken(ctx context.Context) (token uint64, ok bool, err error) {
	if err := validateContext(ctx); err != nil {
		return 0, false, err
	}
	if err := l.ended(); err != nil {
		return 0, false, err
	}
	if token, err = l.claim.LatestToken(ctx, l.acquired); err != nil {
		return 0, false, l.locker.fromEngine(l.Name(), err)
	}
	return token, token > 0, nil
}

// WithStillHeld lets [Locker.Resume] count the nodes that are in quarantine after a restart or a failover. The caller asserts
// that the lease has neither been released nor expired.
//
// Resume cannot check that itself: a server that has loaded a snapshot, or a new primary, may have missed the release, and the
// lock may have another holder by now. Pass the option only on behalf of the holder, for example when the holder asks for a
// renewal. The option also applies to [Locker.Recover] together with [WithoutToken], unless that call searches several permits,
// and to [Locker.ConfirmTicket]. It has no effect on other calls, or if the call has to issue a new fencing token. Default: off.
func WithStillHeld() AcquireOption {
	return acquireOption(func(c *leaseConfig) { c.stillHeld = true })
}

// ticketVersion is the first byte of a ticket. Other versions are refused.
const ticketVersion = 2

// newTicket encodes the token (0 if there is none), key and value of a lease.
func newTicket(token uint64, key, value string) string {
	buf := make([]byte, 0, 1+2*binary.MaxVarintLen64+len(key)+len(value))
	buf = append(buf, ticketVersion)
	buf = binary.AppendUvarint(buf, token)
	buf = binary.AppendUvarint(buf, uint64(len(key)))
	buf = append(buf, key...)
	buf = append(buf, value...)
	return base64.RawURLEncoding.EncodeToString(buf)
}

// parseTicket is the inverse of newTicket.
func parseTicket(ticket string) (token uint64, key, value string, err error) {
	fail := func(format string, args ...any) (uint64, string, string, error) {
		return 0, "", "", fmt.Errorf("ticket %.20q "+format, append([]any{ticket}, args...)...)
	}
	buf, err := base64.RawURLEncoding.Strict().DecodeString(ticket)
	if err != nil {
		return fail("does not come from Lease.Ticket: %w", err)
	}
	if len(buf) == 0 || buf[0] != ticketVersion {
		return fail("is not of version %d", ticketVersion)
	}
	token, n := binary.Uvarint(buf[1:])
	if n <= 0 || token >= quorum.MaxToken {
		return fail("has no valid fencing token")
	}
	buf = buf[1+n:]
	size, n := binary.Uvarint(buf)
	if n <= 0 || size > uint64(len(buf)-n) {
		return fail("is truncated")
	}
	rest := buf[n:]
	key, value = string(rest[:size]), string(rest[size:])
	if value == "" {
		return fail("has no lock value")
	}
	if newTicket(token, key, value) != ticket {
		return fail("is not in the format of Lease.Ticket")
	}
	return token, key, value, errors.Join(validateKey(key))
}

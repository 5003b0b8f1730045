package redlock

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock/internal/notice"
	"github.com/quorumlock/quorumlock/redlock/internal/permits"
	"github.com/quorumlock/quorumlock/redlock/internal/waiting"
)

// MaxPermits is the greatest number for [WithPermits].
const MaxPermits = 1024

// WithPermits turns the lock into a counting semaphore that allows up to n leases on the name at once. All methods that
// acquire a lock accept this option, except those that take several names, such as [Locker.AcquireAll]. [Lease.Slot] tells
// the leases apart.
//
// Use the same n everywhere. If clients use different values, the greatest n limits the number of valid leases, and the
// PermitsDiffer hook reports the mismatch. So you can change n by restarting your processes one after another. A call
// without this option behaves as if n were 1. The range is 1 to [MaxPermits]. Default 1.
//
// A caller that holds a permit and waits for a second permit may deadlock, if all other holders do the same.
func WithPermits(n int) AcquireOption {
	return acquireOption(func(c *leaseConfig) { c.permits = n })
}

// WithAnySlot declares that the holder does not use [Lease.Slot], so that any permit serves it equally well. The nodes store this
// declaration with the permit, and [Locker.ConfirmTicket] then accepts the permit during a quarantine. [Locker.Recover] keeps the
// declaration if it is given this option too, but never adds it. Use the option for all permits of a holder label or for none.
// Only programs in which several processes act for one holder, such as package gateway, need it. Default: off.
func WithAnySlot() AcquireOption {
	return acquireOption(func(c *leaseConfig) { c.anySlot = true })
}

// Slot returns the number of the lease's permit, from 0 to n-1; see [WithPermits]. No other valid lease on the name has the
// same slot, so you can use the slot to assign n accounts, ports or worker numbers. It is 0 for an ordinary lock.
func (l *Lease) Slot() int {
	_, slot := splitPermitName(l.Name())
	return slot
}

// permitInfix separates the lock's name from the slot number in the name of a permit.
const permitInfix = ":permit:"

// PermitName returns the name of the ordinary lock that implements a permit: name itself for slot 0, otherwise
// name:permit:slot. Do not give such names to other locks. [Locker.Status], [Locker.Recover] and [Locker.FindTicket] accept
// a permit's name, and [Lease.Name] returns it. If slot is not in
// [0, MaxPermits), the result is an invalid name, which the Locker rejects with a [*ConfigError].
func PermitName(name string, slot int) string {
	switch {
	case slot < 0 || slot >= MaxPermits:
		return invalidNamePrefix + fmt.Sprintf("slot %d of %q is not in [0, %d)", slot, name, MaxPermits)
	case slot == 0 || name == "":
		return name
	}
	return name + permitInfix + strconv.Itoa(slot)
}

// splitPermitName is the inverse of PermitName. For the name of an ordinary lock it returns the name unchanged, and slot 0.
func splitPermitName(permit string) (name string, slot int) {
	at := strings.LastIndex(permit, permitInfix)
	if at <= 0 {
		return permit, 0
	}
	slot, err := strconv.Atoi(permit[at+len(permitInfix):])
	if err != nil || slot < 1 || slot >= MaxPermits || PermitName(permit[:at], slot) != permit {
		return permit, 0
	}
	return permit[:at], slot
}

// semaphore is the kind of lock that WithPermits asks for. Each permit is an exclusive lock with a name of its own.
type semaphore struct{}

func (semaphore) requested(s kindSettings) bool { return s.permits > 1 }

func (semaphore) describe(s kindSettings) string { return fmt.Sprintf("%d permits", s.permits) }

func (semaphore) traits() traits { return traits{canHandOver: true, canTransfer: true} }

func (semaphore) validate(l *Locker, name string, s kindSettings) (errs []error) {
	if of, slot := splitPermitName(name); slot > 0 {
		errs = append(errs, fmt.Errorf("name %q is the name of a single permit: use the name of the semaphore, %q", name, of))
	}
	if last := l.borrowKey(PermitName(name, min(s.permits, MaxPermits)-1)); len(last) > MaxNameBytes {
		errs = append(errs, fmt.Errorf("name %.32q... is too long for %d permits: the last permit's name of %d bytes is over %d",
			name, s.permits, len(last), MaxNameBytes))
	}
	return errs
}

// prepare puts c in the queue that all calls for the name's permits share.
func (semaphore) prepare(l *Locker, c *call) {
	name := l.nameOf(c.lock) // unlike c.name, it may be kept
	p := l.permits.Of(name, c.cfg.permits, func() permits.Config { return l.describePermits(name, c.cfg) })
	c.Key, c.Policy, c.permits = p.Queue, waiting.AnyOf, p
}

// maxExtraSlots is the maximum number of slots from n upward that a scan also reads, to detect clients that use a greater n.
const maxExtraSlots = 16

// describePermits returns the configuration for the permits of name. first has the settings of the first call that wants one.
func (l *Locker) describePermits(name string, first *leaseConfig) permits.Config {
	n, hookSettings := first.permits, &leaseConfig{backgroundHooks: first.backgroundHooks}
	cfg := permits.Config{
		Clock: l.clock, Engine: l.engine, Queues: l.queues, N: n, Seed: l.id + name,
		Queue: reservedPrefix + "permits:" + strconv.Itoa(n) + ":" + l.keyOf(name), // the prefix prevents a clash with a lock's key
	}
	for slot := range min(n+min(n, maxExtraSlots), MaxPermits) {
		if key := l.keyOf(PermitName(name, slot)); len(key) <= MaxNameBytes {
			cfg.Keys = append(cfg.Keys, key)
		}
	}
	cfg.Keys, cfg.ExtraKeys = cfg.Keys[:n], cfg.Keys[n:]
	var differs notice.Notice
	cfg.Differs = func(slot int, value string) {
		if hook := l.hooks.PermitsDiffer; hook != nil {
			callHook(l, hookSettings, hook, PermitsEvent{Name: name, Permits: n, Slot: slot, Holder: holderOf(value)})
			return
		}
		differs.Warn("redlock: clients use different numbers of permits, so a semaphore has more holders than this client "+
			"allows: use the same number everywhere", "name", name, "permits", n, "slot", slot, "holder", holderOf(value))
	}
	return cfg
}

func (semaphore) attempt(ctx context.Context, l *Locker, c *call) (*quorum.Claim, error) {
	a := permits.Choice{Call: &c.Call, Holders: c.holders}
	a.Acquire = func(ctx context.Context, key string, list *quorum.List) (*quorum.Claim, error) {
		c.lock, c.list = key, list
		return l.claim(ctx, c)
	}
	claim, err := c.permits.Claim(ctx, &a)
	c.holders = a.Holders
	return claim, err
}

func (semaphore) waitsForItself(ctx context.Context, _ *Locker, c *call, failure *quorum.MissError) error {
	if failure.Cause() != quorum.Held || c.holders == nil {
		return nil
	}
	return waitsForItself(ctx, c.name, c.holders)
}

func (semaphore) pin(l *Locker, c *call, name string) {
	_, slot := splitPermitName(name)
	c.lock, c.list = l.keyOf(name), c.permits.ListOf(slot)
	if slot >= c.permits.N { // calls that wait for permits 0 to n-1 cannot use this lock, so its lease gets its own queue
		c.Key = c.lock
	}
}

func (semaphore) started(c *call, lease *Lease) {
	c.permits.Acquired(lease.Slot(), lease.claim, lease.maxHoldEnd)
}

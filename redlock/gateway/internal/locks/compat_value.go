package locks

import (
	"context"
	"encoding/base64"
	"strings"

	"github.com/quorumlock/quorumlock/redlock"
)

// MaxValueBytes is the length of the longest value with which a lock library can acquire a lock.
const MaxValueBytes = 4 << 10

// encodedPrefix marks labels that contain a lock library's value in base64. It does not start with labelPrefix, so that no
// owner name has the same label.
const encodedPrefix = "gw64:"

// labelOfValue returns the holder label for a lock library's value. It differs from [LabelOf] only for a short binary value,
// which it encodes, so that GET can return the value at every gateway. The LOCK.* commands cannot use this encoding: they must
// agree on their labels with released gateways, which store a digest.
func labelOfValue(value string) string {
	if !fitsInLabel(value) && len(encodedPrefix)+base64.RawStdEncoding.EncodedLen(len(value)) <= redlock.MaxHolderBytes {
		return encodedPrefix + base64.RawStdEncoding.EncodeToString([]byte(value))
	}
	return LabelOf(value)
}

// decodeValue returns the value in a label that starts with encodedPrefix, and reports whether label is such a label.
func decodeValue(label string) (string, bool) {
	encoded, found := strings.CutPrefix(label, encodedPrefix)
	value, err := base64.RawStdEncoding.DecodeString(encoded)
	return string(value), found && err == nil
}

// FindLabel returns the label under which the owner of value holds the named lock, if it holds the lock at all. Only a short
// binary value needs a query to the nodes, because its label depends on whether SET or LOCK.ACQUIRE acquired the lock.
func (m *Manager) FindLabel(ctx context.Context, name, value string) (string, error) {
	label, ownerLabel := labelOfValue(value), LabelOf(value)
	if label == ownerLabel || m.find(name, label) != nil {
		return label, nil
	}
	// Unlike Status, FindTicket does not wait for the remaining nodes once a majority has decided.
	_, _, err := m.locker.FindTicket(ctx, name, ownerLabel)
	if notOwner(err) {
		return label, nil
	}
	return ownerLabel, err
}

// OrAsValue calls f with o, whose label is that of the owner name. If f reports that the owner does not hold the lock, and name
// is a short binary value, a lock library may hold the lock under another label: OrAsValue then calls f with that label.
func OrAsValue(o OwnedLock, name string, f func(OwnedLock) (held bool, err error)) (held bool, err error) {
	held, err = f(o)
	if label := labelOfValue(name); !held && err == nil && label != o.Label && !o.Shared {
		o.Label = label
		return f(o)
	}
	return held, err
}

// RememberValue stores value with the cached leases of the named locks, if their label is the digest of value. The nodes have
// only that digest, so [Manager.ValueOf] has no other source for the value.
func (m *Manager) RememberValue(names []string, value string) {
	if fitsInLabel(value) {
		return
	}
	label := LabelOf(value)
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, name := range names {
		if entry := m.leases[name]; entry != nil && entry.label == label {
			entry.value = value
		}
	}
}

// ValueOf returns the value with which a held lock was acquired, and reports whether this gateway knows the value. If it does
// not, ValueOf returns the digest of the value, or the label of a holder that did not use a gateway.
func (m *Manager) ValueOf(s redlock.Status) (value string, known bool) {
	value, viaGateway := OwnerOf(s.Holder)
	if !strings.HasPrefix(s.Holder, labelPrefix+digestPrefix) {
		return value, viaGateway
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if entry := m.leases[s.Name]; entry != nil && entry.label == s.Holder && entry.value != "" {
		return entry.value, true
	}
	return value, false
}

package locks

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/quorumlock/quorumlock/redlock"
)

// An OwnedLock identifies a lock and the owner that holds or requests it.
type OwnedLock struct {
	// Name is the name of the lock.
	Name string
	// Label is the owner's holder label, from [LabelOf].
	Label string
	// Permits is how many owners may hold the lock at once. 0 and 1 both mean an ordinary mutex.
	Permits int
	// Shared is true if the owner holds or requests a shared lease; see [redlock.WithShared].
	Shared bool
}

// The nodes store a lock's owner in the holder label, where every gateway can find it.
const (
	// labelPrefix marks leases that were acquired through a gateway. Without it, a client could take over the lease of an
	// application that uses package redlock directly, by sending that application's label as the owner name.
	labelPrefix = "gw:"
	// digestPrefix marks labels that contain a digest instead of the owner's name.
	digestPrefix = "sha256:"
	// maxOwnerBytes is the length of the longest owner name that fits in a label.
	maxOwnerBytes = redlock.MaxHolderBytes - len(labelPrefix)
)

// LabelOf returns the holder label for an owner. The label contains the owner's name, or the name's SHA-256 digest if the
// name is too long or has characters that labels do not allow. Different owners get different labels.
func LabelOf(owner string) string {
	if fitsInLabel(owner) {
		return labelPrefix + owner
	}
	sum := sha256.Sum256([]byte(owner))
	return labelPrefix + digestPrefix + hex.EncodeToString(sum[:])
}

// fitsInLabel reports whether the label of an owner contains the owner's name itself, rather than a digest of the name.
func fitsInLabel(owner string) bool {
	return len(owner) <= maxOwnerBytes && utf8.ValidString(owner) &&
		!strings.ContainsFunc(owner, unicode.IsControl) && !strings.HasPrefix(owner, digestPrefix)
}

// OwnerOf returns the owner name or digest that a label contains, and reports whether a gateway wrote the label.
func OwnerOf(label string) (owner string, viaGateway bool) {
	if value, encoded := decodeValue(label); encoded {
		return value, true
	}
	return strings.CutPrefix(label, labelPrefix)
}

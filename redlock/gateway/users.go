package gateway

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"golang.org/x/crypto/bcrypt"
)

// MaxPassword is the maximum length of a password in bytes, which is the limit of bcrypt.
const MaxPassword = 72

// Users is the set of users who may log in. Create it with [ParseUsers]. The zero value has no users, and so refuses every login.
// All methods may be called from several goroutines.
//
// The duration of a failed login reveals neither the password nor whether the user exists. A correct password is cached as
// an HMAC with a random in-memory key, so that clients that reconnect often do not cost a bcrypt hash each time.
type Users struct {
	byName map[string]*user
	// dummyHash is compared with the password of an unknown user, so that the login takes as long as for a known user.
	dummyHash []byte
	// slots is a semaphore that limits concurrent bcrypt comparisons, so that logins leave CPUs free for other commands.
	slots chan struct{}
	// key is the random HMAC key for the digests in verified.
	key [sha256.Size]byte

	mu sync.Mutex
	// verified holds the HMAC of each user's correct password, by user name, once that user has logged in.
	verified map[string][sha256.Size]byte
}

// A user is one line of a users file.
type user struct {
	name string
	hash []byte
	// commands holds the glob patterns of the commands that the user may run.
	commands []string
	// names holds the glob patterns of the lock, key and stream names that the user may access. nil allows all names.
	names []string
}

// HashPassword returns the hash of a password for a users file. The password must be from 1 to [MaxPassword] bytes long.
// Each call returns a different hash, because the salt is random.
func HashPassword(password string) (string, error) {
	if password == "" || len(password) > MaxPassword {
		return "", configError(fmt.Errorf("the password must have 1 to %d bytes, got %d", MaxPassword, len(password)))
	}
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.DefaultCost)
	if err != nil {
		return "", fmt.Errorf("gateway: hashing the password: %w", err)
	}
	return string(hash), nil
}

// makeDummyHash sets u.dummyHash to the hash of a random password, with the highest bcrypt cost of any user.
func (u *Users) makeDummyHash() error {
	cost := bcrypt.MinCost
	for _, account := range u.byName {
		if c, err := bcrypt.Cost(account.hash); err == nil {
			cost = max(cost, c)
		}
	}
	var password [32]byte
	_, _ = rand.Read(password[:])
	var err error
	u.dummyHash, err = bcrypt.GenerateFromPassword(password[:], cost)
	if err != nil {
		return fmt.Errorf("gateway: hashing the dummy password: %w", err)
	}
	return nil
}

// login returns the user if the password is correct, and nil otherwise. It returns an error if, before the password is
// checked, ctx is done or gone reports that the client has disconnected.
func (u *Users) login(ctx context.Context, name, password string, gone func() bool) (*user, error) {
	if len(password) > MaxPassword || len(u.byName) == 0 {
		return nil, nil // a wrong password is not an error
	}
	account := u.byName[name]
	hash := u.dummyHash
	if account != nil {
		hash = account.hash
	}
	sum := u.digest(name, password)
	if account != nil && u.isVerified(name, sum) {
		return account, nil
	}
	select {
	case u.slots <- struct{}{}:
		defer func() { <-u.slots }()
	case <-ctx.Done():
	}
	switch {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case gone():
		return nil, errDisconnected
	case account != nil && u.isVerified(name, sum): // another login of this user succeeded during the wait
		return account, nil
	}
	if right := bcrypt.CompareHashAndPassword(hash, []byte(password)) == nil; !right || account == nil {
		u.padFailedLogin(hash)
		return nil, nil // a wrong password is not an error
	}
	u.mu.Lock()
	u.verified[name] = sum
	u.mu.Unlock()
	return account, nil
}

// digest returns the HMAC of a name and its password.
func (u *Users) digest(name, password string) (sum [sha256.Size]byte) {
	mac := hmac.New(sha256.New, u.key[:])
	mac.Write([]byte(name))
	mac.Write([]byte{0})
	mac.Write([]byte(password))
	mac.Sum(sum[:0])
	return sum
}

// isVerified reports whether sum is the digest of a password with which the named user has already logged in.
func (u *Users) isVerified(name string, sum [sha256.Size]byte) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	verified, found := u.verified[name]
	return found && hmac.Equal(verified[:], sum[:])
}

// padFailedLogin makes a failed comparison with hash take as long as a comparison with the most expensive hash. It hashes
// once at each bcrypt cost from hash's own cost to just below the highest cost. Each cost step doubles the time, so these
// hashes add exactly the missing time.
func (u *Users) padFailedLogin(hash []byte) {
	from, _ := bcrypt.Cost(hash) // cannot fail: ParseUsers has validated the hashes
	to, _ := bcrypt.Cost(u.dummyHash)
	for cost := from; cost < to; cost++ {
		_, _ = bcrypt.GenerateFromPassword(nil, cost) // called only for the time that it takes
	}
}

// SetUsers replaces the users of [WithUsers]. Connected clients get their new permissions immediately, and a blocked
// command that is no longer allowed fails with NOPERM.
//
// A client is disconnected only if its user was removed, has a different password hash, or may no longer acquire a lock
// that the client holds with RENEW. The leases of a disconnected client are left to expire.
//
// SetUsers returns a [*ConfigError] if users is nil, or if the Gateway was created without WithUsers.
func (g *Gateway) SetUsers(users *Users) error {
	switch {
	case users == nil:
		return configError(errors.New("the new users are nil"))
	case g.users.Load() == nil:
		return configError(errors.New("SetUsers cannot turn on logins: pass WithUsers to New"))
	}
	g.users.Store(users) // before listing the connections, so that no concurrent login is missed
	g.mu.Lock()
	conns := slices.Collect(maps.Keys(g.conns))
	g.mu.Unlock()
	for _, c := range conns {
		c.applyUsers(users)
	}
	return nil
}

// applyUsers gives a logged-in client the permissions that its user has in users. It closes the connection if the user was
// removed or has a different password hash.
func (c *conn) applyUsers(users *Users) {
	for {
		before := c.user.Load()
		if before == nil {
			return
		}
		now := users.byName[before.name]
		if !before.sameLogin(now) {
			now = nil
		}
		if !c.user.CompareAndSwap(before, now) {
			continue // c.user changed concurrently, for example by a new login
		}
		if now == nil {
			c.g.logAsync(slog.LevelInfo, "connection closed: its user was removed, or the password was changed", "client", c.id)
			c.disconnect()
			return
		}
		c.checkTies()
		c.checkBlocked()
		return
	}
}

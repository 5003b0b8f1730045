package gateway

import (
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/redlock/gateway/internal/locks"
)

// shortenExpiry is the remedy for an expiry that is too long, if the gateway cannot tell which library sent it.
const shortenExpiry = "shorten the expiry in the lock library"

// scriptExpiryRemedies holds the remedy for an expiry that is too long, by the name of the script. It lists the libraries that
// choose a long expiry by default.
var scriptExpiryRemedies = map[string]string{
	"Symfony: acquire": "lower the second argument of RedisStore (initialTtl)",
	"Symfony: refresh": "lower the second argument of createLock (ttl)",
	"Spring: acquire":  "lower the third argument of RedisLockRegistry (expireAfter)",
}

// setExpiryRemedy returns the remedy for a SET whose expiry is too long. Some libraries can be recognized by the names or
// values of their locks.
func setExpiryRemedy(name, value string) string {
	switch {
	case strings.Contains(name, "framework/schedule-"):
		return "give Laravel's scheduler another cache store with SCHEDULE_CACHE_STORE"
	case strings.HasPrefix(value, "ADDED:"):
		return "lower ShedLock's lockAtMostFor"
	}
	return shortenExpiry
}

// unsupportedHint returns the advice for an unsupported command that lock libraries may send, or "" for any other command.
func unsupportedHint(command string, maxTTL time.Duration) string {
	switch command {
	case "setnx":
		return "a lock without an expiry would never be released if its holder crashed: add one, such as " + locks.ExampleExpiry(maxTTL) +
			". In Laravel, set the lock's seconds, or a job's uniqueFor or expireAfter"
	case "expire", "pexpire":
		return "a client could crash before it sets the expiry in a second step: set it in SET with NX, such as " + locks.ExampleExpiry(maxTTL)
	case "subscribe", "psubscribe", "blpop":
		return "the gateway does not announce releases: configure the lock library to poll"
	}
	return ""
}

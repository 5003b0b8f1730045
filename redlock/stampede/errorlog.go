package stampede

import (
	"context"
	"errors"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/notice"
)

// logError is the default Error hook. It logs a warning when the data server or the lock nodes fail. Callers usually still
// get their values, so without the warning the only symptom would be more load on the source.
func (c *Cache[V]) logError(e ErrorEvent) {
	consequence := c.consequenceOf(e.Op)
	if consequence == "" || c.closeCtx.Err() != nil || errors.Is(e.Err, context.Canceled) || isQuarantine(e.Err) {
		return
	}
	remedy := dataNode.Remedy(e.Err)
	if e.Op == "lock" {
		remedy = "run redlock doctor to diagnose the lock servers"
	}
	c.serverWarnings.Warn("stampede: "+consequence+": "+remedy, "op", e.Op, "key", e.Key, "err", notice.WithoutEcho(e.Err))
}

// logStaleServed logs a warning that a load failed while callers got a stale value and therefore no error. It does nothing
// if the user has set an Error hook, which receives the error instead.
func (c *Cache[V]) logStaleServed(key string, err error) {
	if _, failed := errors.AsType[*LoadError](err); failed && c.logsErrors {
		c.staleWarnings.Warn("stampede: refreshing a value failed, so callers get the stale value until it expires: "+
			"fix the loader's error", "key", key, "err", err)
	}
}

// consequenceOf describes how a failure of op affects callers. It returns "" if the failure is harmless or is not caused by
// a server.
func (c *Cache[V]) consequenceOf(op string) string {
	failClosed := c.cfg.unavailable == FailClosed
	switch op {
	case "read", "claim":
		if failClosed {
			return "the cache's Redis server is unavailable, so calls fail"
		}
		return "the cache's Redis server is unavailable, so values are loaded on every call"
	case "store":
		return "the cache's Redis server does not store values, so they are loaded on every call"
	case "renew", "fail":
		return "the cache's Redis server cannot record which process is loading, so values may be loaded twice, or late"
	case "lock":
		if failClosed {
			return "too few lock servers are available for a quorum, so calls fail"
		}
		return "too few lock servers are available for a quorum, so the cache's Redis server alone decides which process loads a value"
	}
	return ""
}

// isQuarantine reports whether err only means that lock nodes are in quarantine: they might have lost data, and must not
// vote until earlier leases have expired. A quarantine expires by itself, and the Locker logs it.
func isQuarantine(err error) bool {
	q, is := errors.AsType[*redlock.QuarantineError](err)
	return is && q.Failed == 0
}

var dataNode = notice.DataNode{
	Rights: "grant the Redis user the permissions listed in the documentation of stampede.New",
	Memory: "raise the server's maxmemory, or set a maxmemory-policy that evicts keys",
}

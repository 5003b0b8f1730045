package stampede

import (
	"context"
	"errors"

	"github.com/quorumlock/quorumlock/internal/usercode"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/internal/notice"
)

// logError is the default Error hook. It logs a warning when the data server, the lock nodes or the codec fail. Callers usually
// still get their values, so without the warning the only symptom would be more load on the source.
func (c *Cache[V]) logError(e ErrorEvent) {
	if problem := codecProblem(e); problem != "" {
		c.codecWarnings.Warn("stampede: "+problem, "op", e.Op, "key", e.Key, "err", e.Err)
		return
	}
	if !c.serverWarnings.Due() {
		return
	}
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

// codecProblem describes an error that the codec has caused, and its remedy. It returns "" for other errors.
func codecProblem(e ErrorEvent) string {
	switch {
	case e.Op == "decode":
		return "a cached value cannot be decoded, so it is loaded again: " +
			"use a type that the codec can decode, and a new prefix (WithPrefix) when the type changes"
	case errors.Is(e.Err, layer.ErrChangedString):
		return "a value is not cached, because JSON would change it: use []byte for binary data, or the codec Raw (WithCodec)"
	}
	return ""
}

// logStaleServed logs a warning that a load failed or was too slow while callers got a stale value and therefore no
// error. It does nothing if the user has set an Error hook.
func (c *Cache[V]) logStaleServed(key string, err error) {
	if !c.logsErrors || err == nil || !c.staleWarnings.Due() {
		return
	}
	c.hookCalls.Call(func() {
		if _, failed := errors.AsType[*LoadError](err); failed {
			c.staleWarnings.Warn("stampede: refreshing a value failed, so callers get the stale value until it expires: "+
				"fix the loader's error", "key", key, "err", err)
		} else if errors.Is(err, errDeadlineNear) {
			c.staleWarnings.Warn("stampede: a load takes longer than its callers can wait, so they get the stale value until it expires: "+
				"check the source", "key", key)
		}
	})
}

// logPublishRefused logs, once, that a write was not announced. The write has succeeded, so this is no event for the Error hook, and only
// other processes would notice it.
func (c *Cache[V]) logPublishRefused(reply string) {
	if c.publishWarned.Swap(true) {
		return
	}
	c.hookCalls.Call(func() {
		usercode.Logger(c.cfg.log).Warn("stampede: the cache's Redis user may not publish, so other processes wait longer for loads, "+
			"and with WithLocal serve old values: grant it PUBLISH on the cache's channels", "channels", c.cfg.prefix+"*", "err", reply)
	})
}

// consequenceOf describes how a failure of op affects callers. It returns "" if the failure is harmless or is not caused by
// a server.
func (c *Cache[V]) consequenceOf(op string) string {
	switch op {
	case "read", "claim":
		if c.cfg.unavailable != LoadLocally {
			return "the cache's Redis server is unavailable, so calls fail"
		}
		if c.cfg.local != nil {
			return "the cache's Redis server is unavailable, so values are loaded on every call that memory cannot answer"
		}
		return "the cache's Redis server is unavailable, so values are loaded on every call"
	case "subscribe":
		return "the cache's Redis server refuses Pub/Sub commands, so hits are not served from memory"
	case "store":
		return "the cache's Redis server does not store values, so they are loaded on every call"
	case "renew", "fail":
		return "the cache's Redis server cannot record which process is loading, so values may be loaded twice, or late"
	case "lock":
		if c.cfg.unavailable == FailClosed {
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
	Memory: "raise the server's maxmemory or, only if the server holds no locks and no tasks, set the maxmemory-policy allkeys-lru",
}

package redlockprom

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// CacheHooks returns hooks for [stampede.WithHooks] that count the events of a cache, and then call the hooks in own. The
// argument cache is the value of the label "cache". If own.Error is nil, errors and the failed loads behind stale values are
// logged, as they are without hooks.
func (m *Metrics) CacheHooks(cache string, own stampede.Hooks) stampede.Hooks {
	cache = text(cache)
	hits, stale, waits := m.hits.WithLabelValues(cache), m.stale.WithLabelValues(cache), m.loadWaits.WithLabelValues(cache)
	localHits := m.localHits.WithLabelValues(cache)
	takeovers, fenced := m.takeovers.WithLabelValues(cache), m.fenced.WithLabelValues(cache)
	loaded, failed := m.loads.WithLabelValues(cache, "loaded"), m.loads.WithLabelValues(cache, "failed")
	if own.Error == nil {
		log := &warnings{about: "stampede: cache " + cache}
		own.Error = func(e stampede.ErrorEvent) { log.write(e.Op, e.Err) }
		stale := &staleWarnings{log: warnings{about: log.about}}
		own.Stale, own.Load = both(stale.served, own.Stale), both(stale.loaded, own.Load)
	}
	return stampede.Hooks{
		Hit: both(func(e stampede.HitEvent) {
			if hits.Inc(); e.Local {
				localHits.Inc()
			}
		}, own.Hit),
		Stale: both(func(stampede.StaleEvent) { stale.Inc() }, own.Stale),
		Wait:  both(func(stampede.WaitEvent) { waits.Inc() }, own.Wait),
		Load: both(func(e stampede.LoadEvent) {
			if e.Err != nil {
				failed.Observe(e.Took.Seconds())
				return
			}
			loaded.Observe(e.Took.Seconds())
		}, own.Load),
		Takeover: both(func(stampede.TakeoverEvent) { takeovers.Inc() }, own.Takeover),
		Fenced:   both(func(stampede.FencedEvent) { fenced.Inc() }, own.Fenced),
		Error:    both(func(e stampede.ErrorEvent) { m.cacheErrors.WithLabelValues(cache, e.Op).Inc() }, own.Error),
	}
}

// cacheEvents are the metrics that the hooks of a cache count.
type cacheEvents struct {
	hits, localHits, stale, loadWaits, takeovers, fenced, cacheErrors *prometheus.CounterVec
	loads                                                             *prometheus.HistogramVec
}

func newCacheEvents() cacheEvents {
	return cacheEvents{
		hits:      count("redlock_cache_hits_total", "Cache hits: fresh values that were served without waiting.", "cache"),
		localHits: count("redlock_cache_local_hits_total", "Cache hits that were served from the memory of the process (WithLocal).", "cache"),
		stale:     count("redlock_cache_stale_total", "Stale values that were served after their TTL had expired.", "cache"),
		loadWaits: count("redlock_cache_waits_total", "Cache misses for which this process waited for a load in another process.", "cache"),
		loads:     times("redlock_cache_load_seconds", "Duration of loader calls in this process.", "cache", "outcome"),
		takeovers: count("redlock_cache_takeovers_total", "Loads taken over from another process that did not deliver the value.", "cache"),
		fenced:    count("redlock_cache_fenced_total", "Loaded values not stored because the key was changed or taken over meanwhile.", "cache"),
		cacheErrors: count("redlock_cache_errors_total",
			"Failed cache operations. Callers may still get a value, which is then not cached.", "cache", "operation"),
	}
}

func (e cacheEvents) vectors() []prometheus.Collector {
	return []prometheus.Collector{e.hits, e.localHits, e.stale, e.loadWaits, e.loads, e.takeovers, e.fenced, e.cacheErrors}
}

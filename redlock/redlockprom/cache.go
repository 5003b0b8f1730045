package redlockprom

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorumlock/quorumlock/redlock/stampede"
)

// CacheHooks returns hooks for [stampede.WithHooks] that count the events of a cache, and then call the hooks in own. The
// argument cache is the value of the label "cache". If own.Error is nil, errors are logged, as they are without hooks.
func (m *Metrics) CacheHooks(cache string, own stampede.Hooks) stampede.Hooks {
	cache = text(cache)
	hits, stale, waits := m.hits.WithLabelValues(cache), m.stale.WithLabelValues(cache), m.loadWaits.WithLabelValues(cache)
	takeovers, fenced := m.takeovers.WithLabelValues(cache), m.fenced.WithLabelValues(cache)
	loaded, failed := m.loads.WithLabelValues(cache, "loaded"), m.loads.WithLabelValues(cache, "failed")
	if own.Error == nil {
		log := &warnings{about: "the cache " + cache}
		own.Error = func(e stampede.ErrorEvent) { log.write(e.Op, e.Err) }
	}
	return stampede.Hooks{
		Hit:   both(func(stampede.HitEvent) { hits.Inc() }, own.Hit),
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
	hits, stale, loadWaits, takeovers, fenced, cacheErrors *prometheus.CounterVec
	loads                                                  *prometheus.HistogramVec
}

func newCacheEvents() cacheEvents {
	return cacheEvents{
		hits:      count("redlock_cache_hits_total", "Fresh values that were served without waiting.", "cache"),
		stale:     count("redlock_cache_stale_total", "Expired values that were served.", "cache"),
		loadWaits: count("redlock_cache_waits_total", "How often this process has waited for another one to load a value.", "cache"),
		loads:     times("redlock_cache_load_seconds", "Time that the loaders of this process took.", "cache", "outcome"),
		takeovers: count("redlock_cache_takeovers_total", "Values that this process has loaded because another one had not delivered them.", "cache"),
		fenced:    count("redlock_cache_fenced_total", "Values that were not stored because they came too late.", "cache"),
		cacheErrors: count("redlock_cache_errors_total",
			"Operations that failed. Callers may not notice: their values are loaded, but not cached.", "cache", "operation"),
	}
}

func (e cacheEvents) vectors() []prometheus.Collector {
	return []prometheus.Collector{e.hits, e.stale, e.loadWaits, e.loads, e.takeovers, e.fenced, e.cacheErrors}
}

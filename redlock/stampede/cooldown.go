package stampede

import (
	"context"

	"github.com/quorumlock/quorumlock/clock"
)

// A cooldown is a pause between two flights of a key, during which no background refresh starts. It follows a background
// refresh that left the old value in place. Without it, nearly every call would contact the lock nodes or the source while
// another process loads, while the source is down, or while the data server is full.
type cooldown struct {
	// givesWay makes all flights wait. It is set after a load whose result the waiters in other processes did not get. They
	// need a turn of their own, and this process would otherwise always be the first to get the lock.
	givesWay bool
	over     chan struct{}
}

// beginCooldown begins a cooldown. The caller must call endCooldown.
func (c *Cache[V]) beginCooldown(key string, givesWay bool) *cooldown {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.coolingDown[key] = &cooldown{givesWay: givesWay, over: make(chan struct{})}
	return c.coolingDown[key]
}

// endCooldown sleeps for as long as a waiter may take to notice that the lock is free, and then ends the cooldown.
func (c *Cache[V]) endCooldown(ctx context.Context, t task[V], pause *cooldown) {
	_ = clock.SleepOn(ctx, c.cfg.clock, min(t.settings.fallback, DefaultPollFallback), nil) // returns early only on Close
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.coolingDown[t.key] == pause {
		delete(c.coolingDown, t.key)
	}
	close(pause.over)
}

// giveWay waits until the key has no cooldown that concerns all flights.
func (c *Cache[V]) giveWay(ctx context.Context, key string) {
	c.mu.Lock()
	pause := c.coolingDown[key]
	c.mu.Unlock()
	if pause != nil && pause.givesWay {
		select {
		case <-pause.over:
		case <-ctx.Done():
		}
	}
}

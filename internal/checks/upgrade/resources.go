package main

import (
	"errors"
	"time"

	"github.com/quorumlock/quorumlock/redlock/atomic"
	"github.com/quorumlock/quorumlock/redlock/fence"
)

// Resources has the calls of a Client that concern guarded keys and the recipes of package atomic.
type Resources struct{ c *Client }

// A Write is a value that a holder with a token writes to a guarded key.
type Write struct {
	Key, Text string
	Token     uint64
}

// Write writes to a guarded key, and reports whether the guard admitted the token.
func (r *Resources) Write(w Write, admitted *bool) error {
	guard, err := fence.NewRedis(r.c.data)
	if err != nil {
		return err
	}
	err = guard.Set(r.c.ctx, w.Key, w.Token, w.Text, 0)
	if stale := (*fence.StaleError)(nil); errors.As(err, &stale) {
		return nil
	}
	*admitted = err == nil
	return err
}

// Sold is what the recipes have returned.
type Sold struct {
	Left, Count, Hits int64
	Again, New        bool
}

// Sell reserves one item of the stock for an order, and records the order with the other recipes of package atomic.
func (r *Resources) Sell(order string, sold *Sold) error {
	recipes, err := atomic.New(r.c.data)
	if err != nil {
		return err
	}
	if err := r.c.data.SetNX(r.c.ctx, "stock", 1000, 0).Err(); err != nil {
		return err
	}
	reserved, err := recipes.Reserve(r.c.ctx, atomic.Order{Stock: "stock", Log: "orders", ID: order, Quantity: 1})
	if err != nil {
		return err
	}
	count, err := recipes.Increment(r.c.ctx, "count", 1000)
	if err != nil {
		return err
	}
	isNew, err := recipes.PushUnique(r.c.ctx, "buyers", order)
	if err != nil {
		return err
	}
	window, err := recipes.Hit(r.c.ctx, "hits", 1000, time.Hour)
	*sold = Sold{Left: reserved.Left, Again: reserved.Already, Count: count, New: isNew, Hits: window.Count}
	return err
}

package main

import (
	"context"
	"errors"
	"io"
	"net/rpc"
	"net/rpc/jsonrpc"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock"
)

// Prefix begins the names of all locks, which the Redis user of docs/servers.md may use.
const Prefix = "jobs:"

// callTimeout limits the calls of a Client, so that a version that waits for ever fails its test.
const callTimeout = 10 * time.Minute

// A Client uses one version of this project as a user's program does. Its parts, [Servers], [Locks], [Cache], [Tasks]
// and [Resources], have the calls, in the form that package net/rpc requires.
type Client struct {
	ctx    context.Context
	nodes  []string
	locker *redlock.Locker
	data   *redis.Client

	mu      sync.Mutex
	leases  map[string]*redlock.Lease
	closers []io.Closer
}

// None is the argument or the result of a call that has none.
type None struct{}

// serve carries out the calls that come in over a connection, until it ends.
func serve(conn io.ReadWriteCloser) error {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	c, server := &Client{ctx: ctx, leases: make(map[string]*redlock.Lease)}, rpc.NewServer()
	for _, part := range []any{&Servers{c}, &Locks{c}, &Cache{c}, &Tasks{c}, &Resources{c}} {
		if err := server.Register(part); err != nil {
			return err
		}
	}
	server.ServeCodec(jsonrpc.NewServerCodec(conn)) // waits for running calls
	var errs []error
	for _, closer := range c.closers {
		errs = append(errs, closer.Close())
	}
	return errors.Join(errs...)
}

// Servers connects a Client.
type Servers struct{ c *Client }

// Addresses are URLs of the lock nodes and of the data server.
type Addresses struct {
	Nodes []string
	Data  string
}

// Holder is the label of all leases. Locks.Recover takes over those of a holder with the same label.
const Holder = "worker"

// Connect is called first, and once.
func (s *Servers) Connect(at Addresses, _ *None) error {
	options, err := redis.ParseURL(at.Data)
	if err != nil {
		return err
	}
	s.c.nodes, s.c.data = at.Nodes, redis.NewClient(options)
	s.c.locker, err = redlock.Open(s.c.ctx, at.Nodes, redlock.WithHolder(Holder),
		redlock.WithTTL(redlock.DefaultMaxTTL))
	if err != nil {
		return err
	}
	s.c.closers = append(s.c.closers, s.c.locker, s.c.data)
	return nil
}

// closeFirst closes something at the end, before what it uses.
func (c *Client) closeFirst(closer io.Closer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closers = append([]io.Closer{closer}, c.closers...)
}

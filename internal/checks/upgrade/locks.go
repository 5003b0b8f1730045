package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/gateway"
	"github.com/quorumlock/quorumlock/redlock/leader"
)

// Locks has the calls of a Client that concern locks.
type Locks struct{ c *Client }

// Held describes a lease.
type Held struct {
	Token  uint64
	Waited time.Duration
}

// Try acquires a lock without waiting, and reports whether it was free.
func (l *Locks) Try(name string, free *bool) error {
	lease, err := l.c.locker.TryAcquire(l.c.ctx, name)
	if errors.Is(err, redlock.ErrHeld) {
		return nil
	}
	if err == nil {
		*free, err = true, lease.Release(l.c.ctx)
	}
	return err
}

// A Scoped is a lock in a namespace.
type Scoped struct{ Namespace, Name string }

// Hold acquires a lock in a namespace without waiting, keeps it until the Client ends, and reports whether it was free.
func (l *Locks) Hold(s Scoped, free *bool) error {
	locker, err := redlock.Open(l.c.ctx, l.c.nodes, redlock.WithNamespace(s.Namespace))
	if err != nil {
		return err
	}
	l.c.closeFirst(locker)
	_, err = locker.TryAcquire(l.c.ctx, s.Name)
	if errors.Is(err, redlock.ErrHeld) {
		return nil
	}
	*free = err == nil
	return err
}

// Acquire waits for a lock and keeps it.
func (l *Locks) Acquire(name string, held *Held) error {
	began := time.Now()
	lease, err := l.c.locker.Acquire(l.c.ctx, name)
	return l.keep(lease, held, time.Since(began), err)
}

func (l *Locks) keep(lease *redlock.Lease, held *Held, waited time.Duration, err error) error {
	if err != nil {
		return err
	}
	l.c.mu.Lock()
	defer l.c.mu.Unlock()
	l.c.leases[lease.Name()] = lease
	*held = Held{Token: lease.Token(), Waited: waited}
	return nil
}

func (l *Locks) take(name string) (*redlock.Lease, error) {
	l.c.mu.Lock()
	defer l.c.mu.Unlock()
	lease := l.c.leases[name]
	delete(l.c.leases, name)
	if lease == nil {
		return nil, fmt.Errorf("%q is not held here", name)
	}
	return lease, nil
}

// Refused counts the attempts that found a lock held.
func (l *Locks) Refused(_ None, count *uint64) error { //nolint:unparam // package net/rpc wants an error
	*count = l.c.locker.Stats().MissedHeld
	return nil
}

// Release releases a lock that Acquire, Resume or Recover has kept, and fails if it was lost.
func (l *Locks) Release(name string, _ *None) error {
	lease, err := l.take(name)
	if err != nil {
		return err
	}
	return lease.Release(l.c.ctx)
}

// Detach gives up a lease without releasing it, and returns its ticket.
func (l *Locks) Detach(name string, ticket *string) error {
	lease, err := l.take(name)
	if err == nil {
		*ticket, err = lease.Detach()
	}
	return err
}

// Resume continues a lease by its ticket.
func (l *Locks) Resume(ticket string, held *Held) error {
	lease, err := l.c.locker.Resume(l.c.ctx, ticket)
	return l.keep(lease, held, 0, err)
}

// Recover takes over the lease of a holder with the same label.
func (l *Locks) Recover(name string, held *Held) error {
	lease, err := l.c.locker.Recover(l.c.ctx, name)
	return l.keep(lease, held, 0, err)
}

// Holder returns the holder label of a lock.
func (l *Locks) Holder(name string, holder *string) error {
	status, err := l.c.locker.Status(l.c.ctx, name)
	*holder = status.Holder
	return err
}

// Voting returns the state of each node's restart guard.
func (l *Locks) Voting(_ None, states *[]string) error {
	guards, err := l.c.locker.Guards(l.c.ctx)
	for _, g := range guards {
		*states = append(*states, g.State.String())
	}
	return err
}

// Bootstrap lets all nodes vote.
func (l *Locks) Bootstrap(_ None, _ *None) error {
	return l.c.locker.Bootstrap(l.c.ctx, redlock.Forced())
}

// Check examines the nodes as redlock doctor does, and returns the faults.
func (l *Locks) Check(name string, faults *[]string) error {
	report, err := l.c.locker.Check(l.c.ctx, redlock.WithCheckName(name), redlock.WithCheckTime(10*time.Millisecond))
	for _, finding := range report.Findings {
		if finding.Severity == redlock.Fault {
			*faults = append(*faults, finding.String())
		}
	}
	return err
}

// Lead leads a role until somebody asks the leader to resign, and returns the token of the term.
func (l *Locks) Lead(role string, token *uint64) error {
	elector, err := leader.New(l.c.locker, role, leader.WithPoll(leader.MinPoll))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(l.c.ctx)
	defer cancel()
	err = elector.Run(ctx, func(term context.Context, t leader.Term) error {
		<-term.Done()
		*token = t.Token
		cancel()
		return nil
	})
	if *token != 0 {
		err = nil // it was told to end
	}
	return errors.Join(err, elector.Close())
}

// Depose waits until somebody leads a role, asks the leader to resign, and returns its label.
func (l *Locks) Depose(role string, label *string) error {
	elector, err := leader.New(l.c.locker, role, leader.WithPoll(leader.MinPoll))
	if err != nil {
		return err
	}
	for change := range elector.Observe(l.c.ctx) {
		if change.Err == nil {
			*label = change.Leader.Holder
			break
		}
	}
	return errors.Join(elector.RequestResign(l.c.ctx), elector.Close())
}

// Gateway serves the commands of package gateway until the Client ends, and returns the address.
func (l *Locks) Gateway(_ None, addr *string) error {
	g, err := gateway.New(l.c.locker, l.c.data)
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return errors.Join(err, g.Close())
	}
	*addr = listener.Addr().String()
	go func() { _ = g.Serve(listener) }()
	l.c.closeFirst(g)
	return nil
}

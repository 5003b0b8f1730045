// Package lock measures locks. A [Subject] is a kind of lock.
package lock

import (
	"context"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// A Subject is a kind of lock that can be measured.
type Subject interface {
	// Name is short and unique. It labels table rows and chart lines.
	Name() string
	// About describes the version and the settings.
	About() string
	// Fits reports whether the lock supports that number of nodes.
	Fits(nodes int) bool
	// Open opens a client for the nodes of a site. ctx only limits the opening.
	Open(ctx context.Context, site measure.Site) (Client, error)
}

// A Client acquires locks. Its methods are called from several goroutines.
type Client interface {
	// Acquire waits until it has the lock or ctx ends.
	Acquire(ctx context.Context, name string) (Hold, error)
	// Close closes the client. Held locks may remain until their TTL.
	Close() error
}

// A Hold is a held lock.
type Hold interface {
	// Extend sets the remaining validity to the TTL.
	Extend(ctx context.Context) error
	// Release releases the lock.
	Release(ctx context.Context) error
}

// A Renewed is a Hold that renews itself automatically, and knows whether it is still valid.
type Renewed interface {
	Hold
	Valid() bool
}

// A Hoster is a Subject that starts its own servers, usually because they are not Redis servers.
type Hoster interface {
	Subject
	measure.Host
}

// A Replicated is a Subject that also runs on a replicated group: a primary with one replica, which confirms each acquire.
type Replicated interface {
	Subject
	// OpenGroup opens a client for the group whose primary has the site's only address. ctx only limits the opening.
	OpenGroup(ctx context.Context, site measure.Site) (Client, error)
}

// LoadOnly marks a Subject that is only measured under load, for example because it cannot wait for a held lock.
type LoadOnly interface{ LoadOnly() }

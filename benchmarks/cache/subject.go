// Package cache measures caches that load missing values. A [Subject] is a cache implementation under test.
package cache

import (
	"context"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// A Subject is a kind of cache that can be measured.
type Subject interface {
	// Name is short and unique among caches. It labels table rows and chart lines.
	Name() string
	// About describes the version and the settings.
	About() string
	// OpenCache opens a client, as one process would. ctx only limits the opening.
	OpenCache(ctx context.Context, site Site) (Client, error)
}

// A Site contains the addresses of the servers, and the settings that all caches share.
type Site struct {
	Data    string        // host:port of the server that stores the values
	Locks   []string      // addresses of the lock nodes, for caches that use them
	TTL     time.Duration // TTL of values
	LockTTL time.Duration // TTL of the locks that protect loads
	// Manner selects one of the subject's refresh strategies (see [Mannered]), or is empty for the default.
	Manner string
	// PoolSize is the number of connections that a client may open to the data server, or 0 for the default of its library.
	PoolSize int
}

// A Client is a cache as one process uses it. Get is called from several goroutines.
type Client interface {
	// Get returns the value of a key, and calls load if there is none.
	Get(ctx context.Context, key string, load func(context.Context) (string, error)) (string, error)
	Close() error
}

// A Mannered is a Subject with several refresh strategies for a hot key, such as serving stale values or refreshing early.
type Mannered interface {
	Subject
	// Manners returns the names of the strategies, which are the valid values of [Site].Manner.
	Manners() []string
}

// HitsOnly marks a Subject that is measured only with hits, as a baseline for their cost.
type HitsOnly interface{ HitsOnly() }

// A Suite measures caches.
type Suite struct {
	Subjects []Subject
	Plan     Plan
	Rounds   int // rounds of the scenarios for hits and for load faults
	Tell     func(format string, args ...any)
}

// A Plan configures the measurements of caches.
type Plan struct {
	Nodes   int           `json:"nodes"` // lock nodes
	Hits    HitPlan       `json:"hits"`
	Herds   []Herd        `json:"herds"`
	Rounds  int           `json:"rounds"` // rounds for each stampede in Herds
	Trouble TroublePlan   `json:"trouble"`
	Steady  SteadyPlan    `json:"steady"`
	Local   LocalPlan     `json:"local,omitzero"`
	TTL     time.Duration `json:"ttl_ns"`
	LockTTL time.Duration `json:"lock_ttl_ns"`
}

// Results are the measurements of caches.
type Results struct {
	Subjects []measure.Entry `json:"subjects"`
	Hits     []HitCell       `json:"hits"`
	Herds    []HerdRun       `json:"herds"`
	Troubles []TroubleRun    `json:"troubles"`
	Steady   []SteadyRun     `json:"steady"`
	Local    []LocalRun      `json:"local,omitempty"`
}

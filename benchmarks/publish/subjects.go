package main

import (
	"strings"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// A role says how a subject takes part in a comparison.
type role int

const (
	competitor role = iota
	own
	reference // shown, but neither wins nor loses
)

// A subject is a library in one configuration. It is a column of a table, or a series in a plot.
type subject struct {
	name  string // in the results
	label string // on the pages; for a lock, the library and then its configuration
	class int    // color and marker
	role  role
}

var (
	ourLock             = subject{"redlock", "quorumlock", 0, own}
	tokenless           = subject{"redlock without token", "quorumlock without tokens", 0, reference}
	redsync             = subject{"redsync", "redsync", 1, competitor}
	failFast            = subject{"redsync fail-fast", "redsync fail-fast", 2, competitor}
	redsyncPipelined    = subject{"redsync AutoPipeline", "redsync AutoPipeline", 1, competitor}
	redsyncFullDuplex   = subject{"redsync full-duplex", "redsync full-duplex", 1, competitor}
	redislock           = subject{"redislock", "redislock", 3, competitor}
	redislockPipelined  = subject{"redislock AutoPipeline", "redislock AutoPipeline", 3, competitor}
	redislockFullDuplex = subject{"redislock full-duplex", "redislock full-duplex", 3, competitor}
	rueidislock         = subject{"rueidislock", "rueidislock", 4, competitor}
	etcd                = subject{"etcd", "etcd", 5, competitor}
	baseline            = subject{"baseline", "baseline", 6, reference}
	groupBaseline       = subject{"baseline SET NX WAIT", "baseline", 6, reference}
)

// library returns the name of a lock's library.
func (s subject) library() string {
	library, _, _ := strings.Cut(s.label, " ")
	return library
}

// configurationsOf returns the subjects that belong to a library.
func configurationsOf(library string, subjects []subject) []subject {
	return measure.Where(subjects, func(s subject) bool { return s.library() == library })
}

func competitorsOf(subjects []subject) []subject {
	return measure.Where(subjects, func(s subject) bool { return s.role == competitor })
}

func labels(subjects []subject) []string {
	return measure.Mapped(subjects, func(s subject) string { return s.label })
}

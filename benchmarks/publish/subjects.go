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
	pipelined // a competitor that shares one column with the other pipelined configurations of its library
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
	redsyncPipelined    = subject{"redsync AutoPipeline", "redsync AutoPipeline", 1, pipelined}
	redsyncFullDuplex   = subject{"redsync full-duplex", "redsync full-duplex", 1, pipelined}
	redsyncUnordered    = subject{"redsync unordered", "redsync unordered", 1, pipelined}
	redsyncRueidis      = subject{"redsync rueidis", "redsync on rueidis", 1, pipelined}
	redislock           = subject{"redislock", "redislock", 3, competitor}
	redislockPipelined  = subject{"redislock AutoPipeline", "redislock AutoPipeline", 3, pipelined}
	redislockFullDuplex = subject{"redislock full-duplex", "redislock full-duplex", 3, pipelined}
	redislockUnordered  = subject{"redislock unordered", "redislock unordered", 3, pipelined}
	rueidislock         = subject{"rueidislock", "rueidislock", 4, competitor}
	etcd                = subject{"etcd", "etcd", 5, competitor}
	baseline            = subject{"baseline", "baseline", 6, reference}
	groupBaseline       = subject{"baseline SET NX WAIT", "baseline", 6, reference}
)

// The configurations in which a lock's client library sends concurrent commands together.
var (
	pipelinedRedsync   = []subject{redsyncPipelined, redsyncUnordered, redsyncFullDuplex, redsyncRueidis}
	pipelinedRedislock = []subject{redislockPipelined, redislockUnordered, redislockFullDuplex}
)

// library returns the name of a subject's library.
func (s subject) library() string {
	library, _, _ := strings.Cut(s.label, " ")
	return library
}

// configurationsOf returns the subjects that belong to a library.
func configurationsOf(library string, subjects []subject) []subject {
	return measure.Where(subjects, func(s subject) bool { return s.library() == library })
}

func competitorsOf(subjects []subject) []subject {
	return measure.Where(subjects, func(s subject) bool { return s.role == competitor || s.role == pipelined })
}

// columnsOf groups subjects by the columns of a table.
func columnsOf(subjects []subject) (columns [][]subject) {
	for i, s := range subjects {
		if i > 0 && s.role == pipelined && subjects[i-1].role == pipelined && subjects[i-1].library() == s.library() {
			columns[len(columns)-1] = append(columns[len(columns)-1], s)
		} else {
			columns = append(columns, []subject{s})
		}
	}
	return columns
}

// labels returns the heads of the subjects' columns.
func labels(subjects []subject) []string {
	return measure.Mapped(columnsOf(subjects), func(column []subject) string {
		if len(column) > 1 {
			return column[0].library() + ", pipelined"
		}
		return column[0].label
	})
}

package benchmarks

import (
	"log"
	"os"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// TestMain also runs the worker processes of a suite, which are started by executing the test binary again.
func TestMain(m *testing.M) {
	suite := tinySuite()
	suite.Leaders = append(suite.Leaders, brokenElection{Leader()})
	if worked, err := suite.Work(); err != nil {
		log.Fatal(err)
	} else if worked {
		os.Exit(0)
	}
	os.Exit(quorumtest.LeakFree(m))
}

// tinySuite returns a suite with this project's lock, cache, queue and election, and a plan that takes seconds.
func tinySuite() *Suite {
	return &Suite{
		Subjects: subjects(), Caches: []CacheSubject{Stampede(), BareGet()}, Queues: []QueueSubject{Taskqueue()}, Leaders: []LeaderSubject{Leader()},
		Plan: TinyPlan(),
	}
}

func subjects() []Subject { return []Subject{Redlock("redlock", "under test")} }

// needRedis skips the test if there is no redis-server, or fails it in CI.
func needRedis(t testing.TB) {
	t.Helper()
	quorumtest.RedisServer(t)
}

// needFullRun skips a test of performance figures unless "make prove" runs it and Redis is installed.
func needFullRun(t *testing.T) {
	t.Helper()
	testkit.SkipUnlessFullRun(t)
	needRedis(t)
}

// report adds a figure to the row of a BenchmarkRatio function. Such a function chooses its own rounds instead of using b.N,
// so the row omits the time per operation.
func report(b *testing.B, figure float64, unit string) {
	b.ReportMetric(figure, unit)
	b.ReportMetric(0, "ns/op")
}

// wantCount fails the test if got differs from want. what names the things that were counted.
func wantCount(t *testing.T, what string, got, want int) {
	t.Helper()
	if got != want {
		t.Errorf("number of %s = %d, want %d", what, got, want)
	}
}

// expect fails the test unless ok is true. want describes the expected result, and got is the actual one.
func expect(t *testing.T, ok bool, want string, got any) {
	t.Helper()
	if !ok {
		t.Errorf("got %+v, want %s", got, want)
	}
}

package spec_test

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9/logging"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

func TestMain(m *testing.M) {
	logging.Disable() // tests make servers fail
	os.Exit(quorumtest.LeakFree(m))
}

// A variant is a set of options that every Cache of a test gets.
type variant struct {
	name    string
	options []stampede.Option
	// maxAge is the age that the options give to stampede.WithLocal, or 0.
	maxAge time.Duration
}

// local returns the variant with a local tier. The tier has room for fewer keys than the random test uses.
func local(maxAge time.Duration) variant {
	return variant{name: withLocal, options: []stampede.Option{stampede.WithLocal(len(modelKeys)-1, maxAge)}, maxAge: maxAge}
}

// A state is a condition of the source, the data server or the lock nodes.
type state struct {
	name   string
	inject func(*world)
	// real is true if only a real Redis server can be in this state.
	real bool
}

// A row of the specification is one scenario for one entry point.
type row struct {
	name    string
	options []stampede.Option
	// stored is the TTL with which the value "old" is stored before the fault begins, or 0 for no value.
	stored time.Duration
	// hot is true if world.hot reads the value before the fault begins.
	hot bool
	// run runs the scenario, and describes the result.
	run func(*world, []stampede.Option) string
	// want is the cell of every state to which no exception applies.
	want   cell
	except []exception
}

// The values of row.stored.
const (
	fresh   = time.Hour
	expired = time.Millisecond
)

// A cell is what a row does in one state.
type cell struct {
	result string
	loads  int
	// wait is the longest time that a call takes, in milliseconds, not counting round trips.
	wait    int
	warning string
}

// An exception replaces a row's cell in some states, for one variant or for all. The first exception that matches applies.
type exception struct {
	variant string
	states  []string
	want    cell
}

func in(want cell, states ...string) exception { return exception{states: states, want: want} }

// inLocal is like in, but only for the variant with a local tier.
func inLocal(want cell, states ...string) exception {
	return exception{variant: withLocal, states: states, want: want}
}

func (r row) expected(v variant, s state) cell {
	for _, e := range r.except {
		if cmp.Or(e.variant, v.name) == v.name && slices.Contains(e.states, s.name) {
			return e.want
		}
	}
	return r.want
}

// play runs a row in a state.
func (r row) play(w *world, s state) cell {
	if r.stored > 0 {
		testkit.Must(w.t, w.cache(r.options...).Put(w.t.Context(), key, "old", r.stored))
		time.Sleep(5 * expired)
	}
	if r.hot {
		w.hot = w.cache(r.options...)
		w.warmUp(w.hot)
	}
	s.inject(w)
	if r.hot {
		time.Sleep(10 * time.Millisecond) // lets the instance notice a closed connection
	}
	result := r.run(w, r.options)
	return cell{result, w.source.count(), int(w.longestWait().Milliseconds()), w.log.summary()}
}

// mismatch describes how a cell differs from its specification, or returns "". slack is the time allowed for round trips.
func mismatch(got, want cell, slack time.Duration) string {
	inTime := got
	if inTime.wait <= want.wait+int(slack.Milliseconds()) {
		inTime.wait = want.wait
	}
	if inTime == want {
		return ""
	}
	return fmt.Sprintf("\n got: %+v\nwant: %+v", got, want)
}

func eachCell(t *testing.T, real bool, test func(*testing.T, variant, state, row)) {
	for _, v := range variants {
		for _, s := range slices.DeleteFunc(slices.Clone(states), func(s state) bool { return s.real != real }) {
			for _, r := range rows {
				t.Run(v.name+"/"+s.name+"/"+r.name, func(t *testing.T) {
					t.Parallel()
					test(t, v, s, r)
				})
			}
		}
	}
}

func TestCache_MatchesSpecification(t *testing.T) {
	eachCell(t, false, func(t *testing.T, v variant, s state, r row) {
		simulate(t, func(w *world) {
			w.options = v.options
			if text := mismatch(r.play(w, s), r.expected(v, s), 20*time.Millisecond); text != "" {
				t.Error(text)
			}
		})
	})
}

// On a busy machine a request may time out, so a wrong cell is repeated if the machine has stalled.
func TestProveCache_MatchesSpecificationOnRealServer(t *testing.T) {
	stalls := quorumtest.WatchStalls(t)
	eachCell(t, true, func(t *testing.T, v variant, s state, r row) {
		stalls.Run(t, 5, func(trial *quorumtest.Trial) {
			w := newRealWorld(t)
			w.options = append([]stampede.Option{stampede.WithLockTTL(realPatience)}, v.options...) // for a long node timeout
			if text := mismatch(r.play(w, s), r.expected(v, s), realPatience/2); text != "" {
				trial.Miss(20*time.Millisecond, "%s", text)
			}
		})
	})
}

func TestGuide_ShowsTheSpecification(t *testing.T) {
	guide, err := os.ReadFile("../../../../docs/reference/cache.md")
	testkit.Must(t, err)
	of := func(name string, s state) cell {
		return rows[slices.IndexFunc(rows, func(r row) bool { return r.name == name })].expected(variants[0], s)
	}
	words := strings.NewReplacer("LoadError", "`*LoadError`", "ErrUnavailable", "`ErrUnavailable`", "DeadlineExceeded", "`DeadlineExceeded`")
	var reads, writes strings.Builder
	for _, s := range states {
		title, miss := strings.ToUpper(s.name[:1])+s.name[1:], of(missRow, s)
		warning := "none"
		if text := cmp.Or(miss.warning, of(staleRow, s).warning); text != "" {
			warning = "*" + text + "*"
			if miss.warning == "" {
				warning += ", if there is a stale value"
			}
		}
		fmt.Fprintf(&reads, "| %s | %s | %d | %.1f s | %s | %s | %s | %s |\n", title, miss.result, miss.loads, float64(miss.wait)/1000,
			of(staleRow, s).result, of(requireClaimRow, s).result, of(failClosedRow, s).result, warning)
		line := func(s state) string {
			return fmt.Sprintf("%s | %s | %s", of(refreshRow, s).result, of(putRow, s).result, of(invalidateRow, s).result)
		}
		if s.name == healthy || line(s) != line(states[0]) {
			fmt.Fprintf(&writes, "| %s | %s |\n", title, line(s))
		}
	}
	for _, table := range []string{words.Replace(reads.String()), words.Replace(writes.String())} {
		if !strings.Contains(string(guide), " |\n"+table+"\n") {
			t.Errorf("docs/reference/cache.md lacks a table with these rows:\n%s", table)
		}
	}
}

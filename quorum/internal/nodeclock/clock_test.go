package nodeclock_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/internal/nodeclock"
)

const (
	rate = 0.01
	ms   = time.Millisecond
	life = 10 * time.Second
)

var drift = clock.Drift{Rate: rate}

// epoch is the node's clock reading when the client's clock reads 0.
const epoch = 1_763_769_600 * time.Second

// sampleAt returns a clock sample whose request is sent at the client time at, with a round trip of 2ms. The node reads its
// clock halfway through the round trip. The parameter ahead is how far the node's clock is ahead of the correct time.
func sampleAt(at, ahead time.Duration) nodeclock.Sample {
	return nodeclock.Sample{
		Sent: clock.Instant(at), Received: clock.Instant(at + 2*ms), Node: epoch + at + ms + ahead,
	}
}

// granted records a sample that came with a vote for a lock, and returns the vote's promise.
func granted(c *nodeclock.Clock, s nodeclock.Sample) nodeclock.Promise {
	c.Learn(s)
	v, _ := c.Promise(s.Sent, s.Node, drift.Deadline(s.Sent, life))
	return v
}

// A promise is the time until which a node keeps a key. If the node's clock runs ahead by more than the drift allowance, the
// key expires early. Lost reports by how much the promise has shrunk as a result.
func TestLost_DeductsValidityWhenNodeClockRunsAhead(t *testing.T) {
	tests := map[string]struct {
		later []nodeclock.Sample
		want  time.Duration
	}{
		"no later sample":                    {nil, 0},
		"an accurate clock":                  {[]nodeclock.Sample{sampleAt(time.Second, 0)}, 0},
		"a slow clock":                       {[]nodeclock.Sample{sampleAt(time.Second, -50*ms)}, 0},
		"a clock at the drift allowance":     {[]nodeclock.Sample{sampleAt(time.Second, 10*ms)}, 0},
		"a step of three seconds":            {[]nodeclock.Sample{sampleAt(time.Second, 3*time.Second)}, 3*time.Second*99/100 - 10*ms},
		"a step back does not undo the loss": {[]nodeclock.Sample{sampleAt(time.Second, 3*time.Second), sampleAt(2*time.Second, 0)}, 3*time.Second*99/100 - 10*ms},
		"two steps":                          {[]nodeclock.Sample{sampleAt(time.Second, time.Second), sampleAt(2*time.Second, 3*time.Second)}, 3*time.Second*99/100 - 20*ms},
		"two percent fast for three seconds": {[]nodeclock.Sample{sampleAt(time.Second, 20*ms), sampleAt(2*time.Second, 40*ms), sampleAt(3*time.Second, 60*ms)}, 60*ms*99/100 - 30*ms},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			c := nodeclock.New(rate)
			v := granted(&c, sampleAt(0, 0))
			for _, s := range tc.later {
				c.Learn(s)
			}
			if got := c.Lost(v); got < tc.want-2 || got > tc.want+2 {
				t.Errorf("Lost after %v = %v, want %v", tc.later, got, tc.want)
			}
		})
	}
}

// The votes in one batch carry the same reading of the node's clock, but their requests have different send times. The Clock
// must not mistake the difference between the send times for clock drift.
func TestLost_DeductsNoValidityForVotesThatShareOneClockReading(t *testing.T) {
	c := nodeclock.New(rate)
	s := sampleAt(0, 0)
	first := granted(&c, s)
	s.Sent += clock.Instant(ms)
	second := granted(&c, s)
	if lost := max(c.Lost(first), c.Lost(second)); lost != 0 {
		t.Errorf("a vote of one batch has lost %v by the others, want 0", lost)
	}
}

func TestLearn_ReportsForwardClockSteps(t *testing.T) {
	const second = time.Second
	tests := map[string]struct {
		samples []nodeclock.Sample
		want    time.Duration // the Step reported for the last sample
	}{
		"the first sample":                  {[]nodeclock.Sample{sampleAt(0, 5*second)}, 0},
		"an accurate clock":                 {[]nodeclock.Sample{sampleAt(0, 0), sampleAt(second, 0)}, 0},
		"a step":                            {[]nodeclock.Sample{sampleAt(0, 0), sampleAt(second, 3*second)}, 3 * second},
		"a step within the round-trip time": {[]nodeclock.Sample{sampleAt(0, 0), sampleAt(10*ms, 2*ms)}, 0},
		"drift at the allowance":            {[]nodeclock.Sample{sampleAt(0, 0), sampleAt(second, 10*ms)}, 0},
		"drift that exceeds it by less than the granularity": {[]nodeclock.Sample{sampleAt(0, 0), sampleAt(second, 12*ms)}, 0},
		"drift at twice the allowance":                       {[]nodeclock.Sample{sampleAt(0, 0), sampleAt(second, 20*ms)}, 20 * ms},
		"small steps that add up":                            {[]nodeclock.Sample{sampleAt(0, 0), sampleAt(100*ms, 3*ms), sampleAt(200*ms, 5*ms), sampleAt(300*ms, 9*ms)}, 9 * ms},
		"a step is reported once":                            {[]nodeclock.Sample{sampleAt(0, 0), sampleAt(second, 3*second), sampleAt(2*second, 3*second)}, 0},
		"a step back":                                        {[]nodeclock.Sample{sampleAt(0, 0), sampleAt(second, -3*second)}, 0},
		"a step forward after one back":                      {[]nodeclock.Sample{sampleAt(0, 0), sampleAt(second, -3*second), sampleAt(2*second, 0)}, 3 * second},
		"a small step long after the last":                   {[]nodeclock.Sample{sampleAt(0, 0), sampleAt(9*second, 0), sampleAt(18*second, 0), sampleAt(18*second+100*ms, 50*ms)}, 50 * ms},
		"a sample that is older than another":                {[]nodeclock.Sample{sampleAt(second, 0), sampleAt(0, 3*second), sampleAt(0, -3*second)}, 0},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			c := nodeclock.New(rate)
			var got time.Duration
			for _, s := range tc.samples {
				got = c.Learn(s).Step
			}
			if got != tc.want {
				t.Errorf("Step of the last of %v = %v, want %v", tc.samples, got, tc.want)
			}
		})
	}
}

func TestReading_EstimatesOffsetAndRate(t *testing.T) {
	c := nodeclock.New(rate)
	if _, ok := c.Reading(); ok {
		t.Error("Reading() succeeded before the first sample, want none")
	}
	c.Learn(sampleAt(0, time.Hour))
	r, _ := c.Reading()
	if r.Offset != epoch+time.Hour || r.OffsetError != ms {
		t.Errorf("offset %v, off by %v; want %v, off by 1ms", r.Offset, r.OffsetError, epoch+time.Hour)
	}
	if !math.IsInf(r.RateError, 1) {
		t.Errorf("rate %v, off by %v, by one sample; want nothing certain", r.Rate, r.RateError)
	}
	for at := range 300 {
		c.Learn(sampleAt(time.Duration(at)*time.Second, time.Hour+20*ms*time.Duration(at)))
	}
	r, _ = c.Reading()
	if math.Abs(r.Rate-0.02) > r.RateError || r.RateError > 0.0001 {
		t.Errorf("rate %v, off by %v, over five minutes; want 0.02, off by 0.0001 at most", r.Rate, r.RateError)
	}
	c.Learn(sampleAt(301*time.Second, 2*time.Hour))
	if r, _ = c.Reading(); !math.IsInf(r.RateError, 1) {
		t.Errorf("rate %v, off by %v, right after a step; want nothing certain", r.Rate, r.RateError)
	}
}

// naive is a reference implementation that keeps every sample and scans all of them.
type naive struct {
	samples []nodeclock.Sample // the samples for which Clock.Known was false on arrival
	votes   []naiveVote
}

type naiveVote struct {
	sent   clock.Instant
	node   time.Duration
	since  int // index of the first sample that arrived after the vote
	newest int // index of the newest sample when the vote arrived, or -1
	vote   nodeclock.Promise
	lost   time.Duration
}

func (n *naive) lost(v naiveVote) time.Duration {
	phase := func(sent clock.Instant, node time.Duration) float64 {
		return float64(sent) - float64(node-epoch)*(1-rate)
	}
	lost := 0.0
	for i, s := range n.samples {
		if i >= v.since || i == v.newest && s.Node > v.node {
			lost = max(lost, phase(v.sent, v.node)-phase(s.Sent, s.Node))
		}
	}
	return time.Duration(lost)
}

// A simulation is a client that samples a node whose clock steps and drifts at random.
type simulation struct {
	random *rand.Rand
	now    time.Duration
	ahead  time.Duration
	speed  float64
	clock  nodeclock.Clock
	all    naive
	delays []nodeclock.Sample // samples whose reply has not arrived yet
}

func (s *simulation) next() {
	passed := time.Duration(s.random.ExpFloat64() * float64(200*ms))
	s.now += passed
	s.ahead += time.Duration(float64(passed) * s.speed)
	switch s.random.IntN(12) {
	case 0:
		s.ahead += time.Duration(s.random.NormFloat64() * float64(time.Second))
	case 1:
		s.speed = s.random.NormFloat64() * 0.02
	case 2, 3:
		s.delays = append(s.delays, s.takeSample())
	case 4:
		if len(s.delays) > 0 {
			late := s.delays[0]
			s.delays = s.delays[1:]
			late.Received = clock.Instant(s.now)
			s.receive(late)
		}
	default:
		s.receive(s.takeSample())
	}
}

// takeSample samples the node's clock, with a random round-trip time of a few milliseconds.
func (s *simulation) takeSample() nodeclock.Sample {
	there, back := time.Duration(s.random.ExpFloat64()*float64(ms)), time.Duration(s.random.ExpFloat64()*float64(ms))
	sample := nodeclock.Sample{Sent: clock.Instant(s.now), Node: epoch + s.now + there + s.ahead}
	s.now += there + back
	sample.Received = clock.Instant(s.now)
	return sample
}

// receive feeds a sample to both implementations. Half of the samples also count as votes.
func (s *simulation) receive(sample nodeclock.Sample) {
	if !s.clock.Known(sample.Sent, sample.Node) {
		s.all.samples = append(s.all.samples, sample)
	}
	s.clock.Learn(sample)
	if s.random.IntN(2) == 0 {
		return
	}
	v := naiveVote{sent: sample.Sent, node: sample.Node, since: len(s.all.samples), newest: len(s.all.samples) - 1}
	v.vote, v.lost = s.clock.Promise(sample.Sent, sample.Node, drift.Deadline(sample.Sent, life))
	s.all.votes = append(s.all.votes, v)
}

// check compares, for each unexpired vote, how much validity the two implementations have deducted for clock drift.
func (s *simulation) check() error {
	for _, v := range s.all.votes {
		if drift.Deadline(v.sent, life) < clock.Instant(s.now) {
			continue
		}
		want, got := s.all.lost(v), v.lost+s.clock.Lost(v.vote)
		const rounding = 300 // nanoseconds of floating-point error in the naive implementation
		if got < want-rounding || got > want+nodeclock.Grain+rounding {
			return fmt.Errorf("at %v the vote sent at %v has lost %v, want %v", s.now, time.Duration(v.sent), got, want)
		}
	}
	return nil
}

func TestClock_MatchesNaiveImplementation(t *testing.T) {
	for seed := range uint64(100) {
		s := &simulation{random: rand.New(rand.NewPCG(seed, 7)), clock: nodeclock.New(rate)}
		for range 300 {
			s.next()
			if err := s.check(); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
		}
		if len(s.all.votes) < 30 {
			t.Fatalf("seed %d: only %d votes, so this tests little", seed, len(s.all.votes))
		}
	}
}

// A node keeps a key until the TTL has passed on the node's own clock. The client must never expect the key to last longer
// (the promise). The test checks this rule under one assumption: since the newest sample, the node's clock has stayed within
// the drift allowance. Before that sample, the clock may have stepped and drifted arbitrarily.
func TestPromise_EstimatedExpiryIsNeverLaterThanKeysRealExpiry(t *testing.T) {
	checked := 0
	for seed := range uint64(100) {
		s := &simulation{random: rand.New(rand.NewPCG(seed, 11)), clock: nodeclock.New(rate)}
		for range 300 {
			s.next()
			if math.Abs(s.speed) > rate {
				continue
			}
			s.receive(s.takeSample())
			for _, v := range s.all.votes {
				left := v.node + life - (epoch + s.now + s.ahead)
				end := clock.Instant(s.now + time.Duration(float64(left)/(1+s.speed)))
				until := drift.Deadline(v.sent, life).Add(-v.lost - s.clock.Lost(v.vote))
				if until > clock.Instant(s.now) && until > end {
					t.Fatalf("seed %d: at %v, the promise for the request sent at %v lasts until %v, but the key only until %v",
						seed, s.now, time.Duration(v.sent), time.Duration(until), time.Duration(end))
				}
				checked++
			}
		}
	}
	if checked < 10_000 {
		t.Errorf("only %d promises checked", checked)
	}
}

// The number of samples kept for a node does not grow with the client's running time.
func TestClock_KeepsBoundedNumberOfSamples(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	c := nodeclock.New(rate)
	most := 0
	for i := range 200_000 { // 200 s, with answers that take up to 5 ms
		s := sampleAt(time.Duration(i)*ms, -time.Duration(random.IntN(int(4*ms))))
		c.Learn(s)
		c.Promise(s.Sent, s.Node, drift.Deadline(s.Sent, life))
		most = max(most, nodeclock.Remembered(&c))
	}
	if want := int(life.Seconds()*rate*float64(time.Second/nodeclock.Grain)) + 50; most > want {
		t.Errorf("%d samples remembered, want %d at most", most, want)
	}
}

// Whatever times a node reports, a promise must never become longer, and the Clock's invariant must hold.
func FuzzClock(f *testing.F) {
	f.Add(int64(0), int64(epoch), int64(ms), int64(epoch), int64(2*ms), int64(epoch+time.Hour))
	f.Add(int64(0), int64(math.MaxInt64), int64(ms), int64(math.MinInt64), int64(2*ms), int64(1))
	f.Add(int64(math.MaxInt64), int64(0), int64(math.MinInt64), int64(1), int64(-1), int64(math.MaxInt64))
	f.Fuzz(func(t *testing.T, s1, n1, s2, n2, s3, n3 int64) {
		c := nodeclock.New(rate)
		var votes []nodeclock.Promise
		for _, at := range [][2]int64{{s1, n1}, {s2, n2}, {s3, n3}} {
			s := nodeclock.Sample{Sent: clock.Instant(at[0]), Received: clock.Instant(at[0]).Add(ms), Node: time.Duration(at[1])}
			news := c.Learn(s)
			if news.Lost < 0 || news.Step < 0 {
				t.Errorf("Learn(%v) = %+v, want nothing below 0", s, news)
			}
			for _, v := range votes {
				if lost := c.Lost(v); lost < 0 {
					t.Errorf("a promise has lost %v: it has become longer", lost)
				}
			}
			v, lost := c.Promise(s.Sent, s.Node, s.Sent.Add(life))
			if lost < 0 || c.Lost(v) < 0 {
				t.Errorf("Vote lost %v, and then %v: want nothing below 0", lost, c.Lost(v))
			}
			votes = append(votes, v)
			c.Reading()
			if err := nodeclock.Check(&c); err != nil {
				t.Error(err)
			}
		}
	})
}

package wire

import (
	"math"
	"math/bits"
	"time"

	"github.com/quorumlock/quorumlock/clock"
)

// sampleLife is how long a clock sample may be used. In that time, two clocks drift apart by at most 0.6 s at
// clock.DefaultRate.
const sampleLife = time.Minute

// A Sample is one reading of the server's clock. At some instant between Sent and Received, which are on the client's
// clock, the server's clock had the value in the field Node.
type Sample struct {
	Sent, Received clock.Instant
	Node           time.Duration // since the Unix epoch
}

// Width returns the round-trip time, which is the uncertainty of the sample.
func (s Sample) Width() time.Duration { return s.Received.Sub(s.Sent) }

// An Offset converts instants of the client's clock to the server's time. It keeps the most precise sample seen so far; a
// sample loses precision with age, because the clocks may drift apart. The zero value has no sample. An offset is not safe
// for concurrent use.
type Offset struct {
	best Sample
	have bool
}

// Known reports whether there is a sample that is recent enough to be used.
func (o Offset) Known(now clock.Instant) bool {
	return o.have && now.Sub(o.best.Received) <= sampleLife
}

// Learn replaces the stored sample with s if s is at least as precise, allowing for the stored sample's age. If the two
// samples contradict each other, the server's clock has jumped, and the newer sample wins.
func (o *Offset) Learn(s Sample) {
	age := s.Sent.Sub(o.best.Sent)
	switch {
	case !o.have:
	case o.stepped(s):
		if age < 0 {
			return
		}
	case s.Width() > o.best.Width()+drift(age):
		return
	}
	o.best, o.have = s, true
}

// stepped reports whether s and the stored sample differ by more than clock drift can explain, which means that the
// server's clock has jumped.
func (o Offset) stepped(s Sample) bool {
	apart := drift(s.Sent.Sub(o.best.Sent)) + time.Microsecond // the resolution of TIME
	moved := s.Node - o.best.Node
	return moved > s.Received.Sub(o.best.Sent)+apart || moved < s.Sent.Sub(o.best.Received)-apart
}

// RoundTrip returns the round-trip time of the stored sample.
func (o Offset) RoundTrip() time.Duration { return o.best.Width() }

// Limit returns the server time, in microseconds, after which the script has to refuse an operation with this NotAfter. slack is
// the most by which the limit can be later than notAfter.
func (o Offset) Limit(notAfter, now clock.Instant) (limit int64, slack time.Duration) {
	at, slack := o.at(notAfter)
	return roundLimit(at.Microseconds(), notAfter.Sub(now)), slack
}

// roundLimit rounds down the deadline given in at, by at most a few percent of the time left. Concurrent operations then
// have the same limit and share one parameter set, which makes the command shorter.
func roundLimit(at int64, left time.Duration) int64 {
	if left > 0 {
		grain := int64(1) << bits.Len64(uint64(left.Microseconds()/64))
		at -= at % grain
	}
	return max(1, at)
}

// at converts the client's instant x to the server's time. The result may be up to slack too late, because the conversion
// assumes that the server read its clock the moment the sample's request was sent. The result is too early only if the
// server's clock runs fast.
func (o Offset) at(x clock.Instant) (node, slack time.Duration) {
	distance := x.Sub(o.best.Sent)
	node = o.best.Node + distance
	if distance > 0 && node < 0 {
		node = math.MaxInt64
	}
	return node, o.best.Width() + drift(distance)
}

// drift is how far two clocks may drift apart in d, in either direction.
func drift(d time.Duration) time.Duration {
	return time.Duration(math.Ceil(math.Abs(float64(d)) * clock.DefaultRate))
}

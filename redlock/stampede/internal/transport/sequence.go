package transport

import "sync/atomic"

// A Seq is a moment in the life of a Cache. It orders calls, loads and changes without a clock. 0 means none.
type Seq uint64

// A Sequence hands out increasing moments.
type Sequence struct{ last atomic.Uint64 }

// Next returns a moment that is later than all that it has returned before.
func (s *Sequence) Next() Seq { return Seq(s.last.Add(1)) }

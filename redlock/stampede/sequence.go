package stampede

import "sync/atomic"

// A seq is a moment in the life of a Cache. It orders calls, loads and changes without a clock. 0 means none.
type seq uint64

// A sequence hands out increasing moments.
type sequence struct{ last atomic.Uint64 }

func (s *sequence) next() seq { return seq(s.last.Add(1)) }

package servers

import "sync"

// An overlap lets faults with the same effect overlap: the first one begins the effect, and the last one ends it. The
// mutex of its owner guards it.
type overlap struct {
	faults int
	end    func() error
}

func (o *overlap) active() bool { return o.faults > 0 }

// add adds a fault, and returns a function that ends it. It calls begin unless another fault is active.
func (o *overlap) add(begin func() (end func() error, err error)) (endFault func() error, err error) {
	if !o.active() {
		if o.end, err = begin(); err != nil {
			return nil, err
		}
	}
	o.faults++
	return func() error {
		if o.faults--; o.active() {
			return nil
		}
		return o.end()
	}, nil
}

// guarded holds mu while a fault begins, and again while it ends.
func guarded(mu *sync.Mutex, begin func() (end func() error, err error)) (endFault func() error, err error) {
	mu.Lock()
	defer mu.Unlock()
	end, err := begin()
	return func() error {
		mu.Lock()
		defer mu.Unlock()
		return end()
	}, err
}

// noop ends a fault that is already over.
func noop() error { return nil }

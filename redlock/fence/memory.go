package fence

import (
	"context"
	"strings"
	"sync"
)

// A Memory guards resources that live in this process, such as a map, a file that only this process writes, or a
// connection. Make it with [NewMemory]; the zero value is not usable. It does not have to be closed.
//
// It keeps about 200 bytes for each resource that was ever presented a token, until [Memory.Forget]. Its memory ends
// with the process. For a resource that outlives the process, use [Table], [Column] or [Redis].
type Memory struct {
	mu        sync.Mutex
	resources map[string]*resourceState
}

// A resourceState is what a Memory knows about one resource.
//
// Invariants: it is in the map while users or newest is positive. users and newest are guarded by the mutex of the
// Memory. newest is only raised by the goroutine that holds busy.
type resourceState struct {
	busy   chan struct{} // a mutex: a goroutine holds it after sending, until it receives
	users  int           // goroutines that hold busy or wait for it
	newest uint64        // the newest token, or 0
}

// NewMemory returns a guard that has seen no token yet.
func NewMemory() *Memory {
	return &Memory{resources: make(map[string]*resourceState)}
}

// Register implements [Guard]. It waits while something is written to the resource, until ctx ends at the latest.
func (m *Memory) Register(ctx context.Context, resource string, token uint64) error {
	return m.Write(ctx, resource, token, func(context.Context) error { return nil })
}

// Write implements [WriteGuard]. It waits while others write to the resource, until ctx ends at the latest. Waiting
// calls are served in no particular order.
func (m *Memory) Write(
	ctx context.Context, resource string, token uint64, write func(ctx context.Context) error,
) error {
	if err := validate(ctx, resource, token); err != nil {
		return err
	}
	if ctx.Err() != nil {
		return endOf(ctx)
	}
	state := m.enter(resource)
	defer m.leave(resource, state)
	select {
	case state.busy <- struct{}{}:
	case <-ctx.Done():
		return endOf(ctx)
	}
	defer func() { <-state.busy }()

	if err := m.present(resource, state, token); err != nil {
		return err
	}
	return write(ctx)
}

// Forget removes the newest token of a resource, so that the next token is admitted, whatever it is. Call it when the
// resource is gone for good, and no old holder of its lock can still access it, since that would be admitted, too. A
// write that is running continues, and still blocks others until it is done.
func (m *Memory) Forget(resource string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if state := m.resources[resource]; state != nil {
		state.newest = 0
		m.dropUnused(resource, state)
	}
}

// Len returns the number of resources that the guard has a record of.
func (m *Memory) Len() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.resources)
}

// enter returns the record of a resource, for a caller that has to call leave.
func (m *Memory) enter(resource string) *resourceState {
	m.mu.Lock()
	defer m.mu.Unlock()
	state := m.resources[resource]
	if state == nil {
		state = &resourceState{busy: make(chan struct{}, 1)}
		m.resources[strings.Clone(resource)] = state
	}
	state.users++
	return state
}

func (m *Memory) leave(resource string, state *resourceState) {
	m.mu.Lock()
	defer m.mu.Unlock()
	state.users--
	m.dropUnused(resource, state)
}

// dropUnused removes a record that is no longer needed. The caller holds mu.
func (m *Memory) dropUnused(resource string, state *resourceState) {
	if state.users == 0 && state.newest == 0 {
		delete(m.resources, resource)
	}
}

// present checks the token, and records it. The caller holds busy.
func (m *Memory) present(resource string, state *resourceState, token uint64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := Check(resource, token, state.newest); err != nil {
		return err
	}
	state.newest = token
	return nil
}

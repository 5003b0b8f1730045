package pipe

import (
	"runtime"
	"time"

	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/dial"
)

// A read that finds no data parks its goroutine until Go's network poller wakes it. That wake-up can take longer than the server's
// reply, if the server is very close or all processors are busy. In these two cases, the reader first waits for a short time in
// another way. The choice affects only speed.

// A waitMode says how a reader waits for the next reply before it reads.
type waitMode uint8

const (
	// inPoller reads at once, and so leaves the wait to the network poller.
	inPoller waitMode = iota
	// byYielding runs other goroutines, and checks the socket in between. With a few callers and a very close server, that needs less
	// CPU time than putting the thread to sleep and waking it for each reply.
	byYielding
	// inKernel blocks the thread in poll(2), and keeps the processor. While all processors are busy, the network poller runs only every 10 ms.
	inKernel
)

const (
	// maxYieldDistance is the longest round-trip time for byYielding, and maxYieldWait limits that wait.
	maxYieldDistance = 100 * time.Microsecond
	maxYieldWait     = 50 * time.Microsecond
	// maxKernelDistance is the longest round-trip time for inKernel. The application cannot use the processor meanwhile, so it must
	// not be much more than the CPU time of a lock. maxKernelWait limits that wait.
	maxKernelDistance = 200 * time.Microsecond
	maxKernelWait     = time.Millisecond
)

// chooseWait returns how the reader of l waits for the next reply. The caller holds mu.
func (p *Pipe) chooseWait(l *link) waitMode {
	switch box := &p.box; {
	case !p.canPeek(l):
	case p.starvation.Starved():
		if box.distance <= maxKernelDistance {
			return inKernel
		}
	case box.onlyNode && box.distance <= maxYieldDistance: // the readers of several nodes would take the CPU time from each other
		if !box.idle() || box.returning > 1 && !box.light() {
			return byYielding
		}
	}
	return inPoller
}

// canPeek reports whether the socket of l shows that a reply has arrived. On a group it does not, because a reply has several parts.
func (p *Pipe) canPeek(l *link) bool { return dial.CanPeek && l.Buffered && p.group == nil }

// awaitData returns when l has data to read, or after a short time. The caller is the reader of l, and holds no mutex.
func (l *link) awaitData(mode waitMode) {
	if l.decoder.HasBuffered() {
		return
	}
	switch mode {
	case inPoller:
	case byYielding:
		began := time.Now()
		for arrived := false; !arrived && time.Since(began) < maxYieldWait; {
			runtime.Gosched()
			arrived = dial.Peek(l.Socket) != dial.HasNothing
		}
	case inKernel:
		dial.AwaitData(l.Socket, maxKernelWait)
	}
}

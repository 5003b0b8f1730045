// Command released is one client of the random faults. The test builds it with the released version of the lock, and calls it
// through standard input and output. Its arguments are a group URL and the TTL.
package main

import (
	"context"
	"io"
	"log"
	"log/slog"
	"net/rpc"
	"os"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
)

// Locks has the calls. They identify a lease by a number that the caller chooses.
type Locks struct {
	locker *redlock.Locker
	leases sync.Map
}

// A Request asks for the lock Name.
type Request struct {
	Lease int64
	Name  string
}

// Acquire makes one attempt, and returns the fencing token.
func (l *Locks) Acquire(r Request, token *uint64) error {
	lease, err := l.locker.TryAcquire(context.Background(), r.Name)
	if err == nil {
		l.leases.Store(r.Lease, lease)
		*token = lease.Token()
	}
	return err
}

// Expiry returns a time until which the lease is valid.
func (l *Locks) Expiry(number int64, expiry *time.Time) error {
	if lease, found := l.leases.Load(number); found {
		*expiry = time.Now().Add(lease.(*redlock.Lease).Remaining())
	}
	return nil
}

// Release releases the lease.
func (l *Locks) Release(number int64, _ *bool) error {
	lease, _ := l.leases.LoadAndDelete(number)
	return lease.(*redlock.Lease).Release(context.Background())
}

func main() {
	ttl, err := time.ParseDuration(os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	locker, err := redlock.Open(context.Background(), os.Args[1:2], redlock.WithTTL(ttl), redlock.WithMaxTTL(ttl))
	if err != nil {
		log.Fatal(err)
	}
	if err := rpc.Register(&Locks{locker: locker}); err != nil {
		log.Fatal(err)
	}
	slog.SetDefault(slog.New(slog.DiscardHandler))
	rpc.ServeConn(struct {
		io.Reader
		io.WriteCloser
	}{os.Stdin, os.Stdout})
}

package gateway_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/redlock/gateway"
)

// Shutdown is blocked by a client that does not read its replies. Close, or a second Shutdown whose context expires, must
// still stop the gateway immediately.
func TestShutdown_StopsWaitingForClientsOnCloseOrExpiredSecondShutdown(t *testing.T) {
	tests := map[string]func(g *gateway.Gateway) error{
		"by Close": (*gateway.Gateway).Close,
		"by a second Shutdown whose context expires": func(g *gateway.Gateway) error {
			ctx, cancel := context.WithTimeout(context.Background(), time.Millisecond)
			defer cancel()
			if err := g.Shutdown(ctx); !errors.Is(err, context.DeadlineExceeded) {
				return errors.Join(errors.New("the second Shutdown does not return the error of its context"), err)
			}
			return nil
		},
	}
	for name, end := range tests {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, f *fleet) {
				s := f.gateway(gateway.WithWriteTimeout(time.Hour))
				s.dial().send("PING\r\n")
				first := make(chan error, 1)
				go func() { first <- s.Shutdown(context.Background()) }()
				synctest.Wait()
				if len(first) > 0 {
					t.Fatalf("the first Shutdown does not wait for the client: %v", <-first)
				}
				began := time.Now()
				if err := end(s.Gateway); err != nil {
					t.Error(err)
				}
				if err := <-first; err != nil {
					t.Errorf("first Shutdown() = %v, want nil", err)
				}
				if took := time.Since(began); took > time.Second {
					t.Errorf("stopping took %v, want it not to wait for the client", took)
				}
			})
		})
	}
}

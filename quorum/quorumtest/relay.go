package quorumtest

import (
	"context"
	"io"
	"net"
	"sync"
	"testing"
)

// SlowRelay returns the address of a TCP relay to upstream that lives as long as the test. The relay accepts connections at
// once, but calls wait before it passes on the first byte of each. Unlike package faultproxy it also carries TLS, so it
// can make a handshake slow. wait must return when its context ends.
func SlowRelay(t testing.TB, upstream string, wait func(context.Context)) string {
	t.Helper()
	ctx := t.Context()
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	t.Cleanup(func() {
		_ = listener.Close()
		running.Wait()
	})
	running.Go(func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			running.Go(func() {
				wait(ctx)
				relay(ctx, client, upstream)
			})
		}
	})
	return listener.Addr().String()
}

// relay copies in both directions until one side closes its connection or ctx ends.
func relay(ctx context.Context, client net.Conn, upstream string) {
	server, err := new(net.Dialer).DialContext(ctx, "tcp", upstream)
	if err != nil {
		_ = client.Close()
		return
	}
	closeBoth := func() { _, _ = client.Close(), server.Close() }
	defer context.AfterFunc(ctx, closeBoth)()
	var copying sync.WaitGroup
	for _, ends := range [][2]net.Conn{{client, server}, {server, client}} {
		copying.Go(func() {
			_, _ = io.Copy(ends[0], ends[1])
			closeBoth()
		})
	}
	copying.Wait()
}

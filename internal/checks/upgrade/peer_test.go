package main

import (
	"net/rpc"
	"net/rpc/jsonrpc"
	"os"
	"os/exec"
	"testing"
)

// A peer is a client process of the released or the current version, which the test controls over RPC.
type peer struct {
	*testing.T
	name   string
	client *rpc.Client
	at     Addresses
}

func startReleased(t *testing.T, at Addresses) *peer {
	t.Helper()
	return start(t, "released", releasedClient(t, release), nil, at)
}

func startPresent(t *testing.T, at Addresses) *peer {
	t.Helper()
	return start(t, "present", os.Args[0], []string{asClient + "=1"}, at)
}

// start starts a program with the given environment, and connects it to the servers.
func start(t *testing.T, name, program string, environ []string, at Addresses) *peer {
	t.Helper()
	cmd := exec.Command(program)
	cmd.Env = append(append(os.Environ(), "GORACE=atexit_sleep_ms=0"), environ...)
	cmd.Stderr = t.Output()
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	p := &peer{t, name, jsonrpc.NewClient(pipes{out, in}), at}
	t.Cleanup(func() {
		_ = p.client.Close() // the program exits when its input is closed
		if err := cmd.Wait(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	})
	call[None](p, "Servers.Connect", at)
	return p
}

// in returns a copy of the peer that reports failures to the subtest t.
func (p *peer) in(t *testing.T) *peer { return &peer{t, p.name, p.client, p.at} }

// call returns the result of a call that must succeed.
func call[R any](p *peer, method string, args any) R {
	p.Helper()
	var result R
	if err := p.client.Call(method, args, &result); err != nil {
		p.Fatalf("%s: %s(%+v): %v", p.name, method, args, err)
	}
	return result
}

// begin starts a call that must succeed, and returns a function that waits for its result.
func begin[R any](p *peer, method string, args any) func() R {
	p.Helper()
	result := new(R)
	running := p.client.Go(method, args, result, nil)
	return func() R {
		p.Helper()
		if done := <-running.Done; done.Error != nil {
			p.Fatalf("%s: %s(%+v): %v", p.name, method, args, done.Error)
		}
		return *result
	}
}

// fails makes a call that must fail.
func fails(p *peer, method string, args any) {
	p.Helper()
	if err := p.client.Call(method, args, new(any)); err == nil {
		p.Errorf("%s: %s(%+v) succeeded", p.name, method, args)
	}
}

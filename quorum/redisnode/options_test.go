package redisnode

import (
	"context"
	"net"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
)

func TestNew_RejectsInvalidOptions(t *testing.T) {
	dial := func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed }
	enormous := int64(1) << 31 // negative as an int on 32-bit systems
	tests := map[string]struct {
		opts    *redis.Options
		problem string
	}{
		"none":                                   {nil, "no options"},
		"negative database":                      {&redis.Options{DB: -1}, "database -1"},
		"protocol 4":                             {&redis.Options{Protocol: 4}, "protocol 4"},
		"negative pool":                          {&redis.Options{PoolSize: -1}, "pool size -1"},
		"enormous pool":                          {&redis.Options{PoolSize: int(enormous)}, "2147483648"},
		"address without port":                   {&redis.Options{Addr: "example.com"}, "host:port"},
		"address with empty port":                {&redis.Options{Addr: "example.com:"}, "no port"},
		"address with port 0":                    {&redis.Options{Addr: "example.com:0"}, "no port"},
		"password in the address":                {&redis.Options{Addr: "alice:hunter2@example.com:1"}, "the fields Username and Password"},
		"password in the address, with a dialer": {&redis.Options{Addr: "alice:hunter2@example.com:1", Dialer: dial}, "the fields Username and Password"},
		"a socket":                               {&redis.Options{Addr: "/run/a@b.sock"}, ""},
		"a name for a dialer":                    {&redis.Options{Addr: "node one", Dialer: dial}, ""},
		"nothing but the defaults":               {&redis.Options{}, ""},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			node, err := New(tc.opts, clock.Process())
			if err == nil {
				_ = node.Close()
			}
			if (err != nil) != (tc.problem != "") || err != nil && (!strings.Contains(err.Error(), tc.problem) || strings.Contains(err.Error(), "hunter2")) {
				t.Errorf("New(%+v): error %v, want one about %q", tc.opts, err, tc.problem)
			}
		})
	}
	_, err := New(&redis.Options{DB: -1, PoolSize: -1}, nil)
	for _, problem := range []string{"no clock", "database", "pool size"} {
		if err == nil || !strings.Contains(err.Error(), problem) {
			t.Errorf("error %v does not name %q", err, problem)
		}
	}
}

func TestName_IsAddressAndDatabase(t *testing.T) {
	tests := map[string]struct {
		opts redis.Options
		want string
	}{
		"host and port":            {redis.Options{Addr: "10.0.0.7:6379", Username: "alice", Password: "hunter2"}, "10.0.0.7:6379"},
		"default":                  {redis.Options{}, "localhost:6379"},
		"another database":         {redis.Options{Addr: "[::1]:7000", DB: 2}, "[::1]:7000/2"},
		"socket":                   {redis.Options{Network: "unix", Addr: "/run/redis.sock"}, "/run/redis.sock"},
		"socket without a Network": {redis.Options{Addr: "/run/redis.sock", DB: 1}, "/run/redis.sock/1"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			node, err := New(&tc.opts, clock.Process())
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = node.Close() }()
			if got := node.Name(); got != tc.want {
				t.Errorf("Name() = %q, want %q", got, tc.want)
			}
		})
	}
}

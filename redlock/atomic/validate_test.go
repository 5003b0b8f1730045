package atomic_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/atomic"
)

func TestNew_RejectsNilClient(t *testing.T) {
	for name, c := range map[string]redis.UniversalClient{
		"nil": nil, "a nil client": (*redis.Client)(nil), "a nil cluster": (*redis.ClusterClient)(nil), "a nil ring": (*redis.Ring)(nil),
	} {
		r, err := atomic.New(c)
		if _, ok := errors.AsType[*atomic.ConfigError](err); !ok || r != nil {
			t.Errorf("New(%s) = %v, %v; want a ConfigError", name, r, err)
		}
	}
}

// A call with several invalid arguments returns one error that lists them all, each with its value and the rule that it
// breaks. No server listens at the client's address, so the call must detect them without sending a request.
func TestValidation_ReportsAllInvalidArgumentsInOneError(t *testing.T) {
	const over = atomic.MaxInteger + 1
	long := strings.Repeat("k", atomic.MaxKeyBytes+1)
	tests := map[string]struct {
		call call
		want []string
	}{
		"an empty counter key and a maximum of 0":   {increment("", 0), []string{"the counter key is empty", "maximum 0 is not in [1, 2^53)"}},
		"a negative maximum":                        {increment("c", -1), []string{"maximum -1 is not in [1, 2^53)"}},
		"a maximum of 2^53":                         {increment("c", over), []string{"maximum 9007199254740992 is not in [1, 2^53)"}},
		"a key too long":                            {increment(long, 1), []string{"the counter key of 1025 bytes", "over 1024 bytes"}},
		"an empty list key and a long element":      {push("", strings.Repeat("e", atomic.MaxElementBytes+1)), []string{"the list key is empty", "the element of 1048577 bytes", "over 1048576 bytes"}},
		"an empty key, limit and window":            {hit("", 0, 0), []string{"the hits key is empty", "limit 0 is not in [1, 2^53)", "window 0s is not positive"}},
		"a limit of 2^53":                           {hit("h", over, time.Second), []string{"limit 9007199254740992 is not in"}},
		"a negative window":                         {hit("h", 1, -time.Second), []string{"window -1s is not positive"}},
		"an empty order":                            {reserve(atomic.Order{}), []string{"the stock key is empty", "the log key is empty", "the order id is empty", "quantity 0 is not in [1, 2^53)"}},
		"an order of 2^53":                          {reserve(shoes("o", over)), []string{"quantity 9007199254740992 is not in"}},
		"an id too long":                            {reserve(shoes(strings.Repeat("o", atomic.MaxIDBytes+1), 1)), []string{"the order id of 513 bytes", "over 512 bytes"}},
		"a log that is the stock":                   {reserve(atomic.Order{Stock: "x", Log: "x", ID: "o", Quantity: -1}), []string{`the log key "x" is one of the stock's own keys`, "quantity -1"}},
		"a log that is the hash of reserved orders": {reserve(atomic.Order{Stock: "x", Log: "x:reserved", ID: "o", Quantity: 1}), []string{`the log key "x:reserved" is one of`}},
	}
	r := recipes(t, client(t, &redis.Options{Addr: "127.0.0.1:1"}))
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			var none context.Context
			if _, err := tc.call(none, r); err == nil || !strings.Contains(err.Error(), "ctx is nil") {
				t.Errorf("without a context the error is %v", err)
			}
			_, err := tc.call(t.Context(), r)
			if _, ok := errors.AsType[*atomic.ConfigError](err); !ok {
				t.Fatalf("error = %v, want a ConfigError", err)
			}
			if general, ok := errors.AsType[*redlock.ConfigError](err); !ok || general.Package != "atomic" || general.Error() != err.Error() {
				t.Errorf("as a ConfigError of package redlock it is %#v", general)
			}
			for _, fault := range tc.want {
				if !strings.Contains(err.Error(), fault) {
					t.Errorf("error %q does not say %q", err, fault)
				}
			}
			if len(err.Error()) > 600 || strings.Contains(err.Error(), "\n") {
				t.Errorf("error %q, want one line of at most 600 bytes", err)
			}
		})
	}
}

// A Cluster or Ring client routes a script by its first key, so Reserve must reject keys with different hash tags. A client
// of a single server accepts them.
func TestReserve_RequiresOneHashTagOnClusterAndRing(t *testing.T) {
	tests := map[string]struct {
		order atomic.Order
		fault bool
	}{
		"one tag":                         {atomic.Order{Stock: "{a}s", Log: "{a}l"}, false},
		"one tag, elsewhere in the key":   {atomic.Order{Stock: "s{a}", Log: "l:{a}:x"}, false},
		"a log that is the tag of others": {atomic.Order{Stock: "{a}s", Log: "a"}, false},
		"no tags":                         {atomic.Order{Stock: "s", Log: "l"}, true},
		"two tags":                        {atomic.Order{Stock: "{a}s", Log: "{b}l"}, true},
		"a stock key without braces, so that the derived key differs": {atomic.Order{Stock: "a", Log: "{a}l"}, true},
		"empty tags are none":               {atomic.Order{Stock: "{}s", Log: "{}l"}, true},
		"open tags are none":                {atomic.Order{Stock: "{as", Log: "{al"}, true},
		"only the first tag counts":         {atomic.Order{Stock: "{a}{b}", Log: "{b}{a}"}, true},
		"a tag ends with the first brace":   {atomic.Order{Stock: "{a}}s", Log: "{a}l"}, false},
		"a tag begins with the first brace": {atomic.Order{Stock: "{{a}s", Log: "{{a}l"}, false},
	}
	cluster := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{"127.0.0.1:1"}})
	ring := redis.NewRing(&redis.RingOptions{Addrs: map[string]string{"a": "127.0.0.1:1"}})
	t.Cleanup(func() { cluster.Close(); ring.Close() })
	single := client(t, &redis.Options{Addr: "127.0.0.1:1"})
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // so that valid calls are not sent
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			tc.order.ID, tc.order.Quantity = "o", 1
			for kind, c := range map[string]redis.UniversalClient{"cluster": cluster, "ring": ring, "single": single} {
				_, err := recipes(t, c).Reserve(ctx, tc.order)
				_, refused := errors.AsType[*atomic.ConfigError](err)
				if want := tc.fault && kind != "single"; refused != want {
					t.Errorf("%s: error = %v; want a ConfigError: %v", kind, err, want)
				} else if refused && !strings.Contains(err.Error(), "need the same hash tag") {
					t.Errorf("error %q does not say what to do", err)
				}
			}
		})
	}
}

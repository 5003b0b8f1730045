package conn

import (
	"context"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/usercode"
)

// guardCallbacks replaces the application's functions in opts with ones whose faults fail only that connection. go-redis calls them
// on the node's goroutines.
func guardCallbacks(opts *redis.Options) *redis.Options {
	opts.OnConnect = GuardOnConnect(opts.OnConnect)
	provide := opts.CredentialsProviderContext
	if plain := opts.CredentialsProvider; provide == nil && plain != nil {
		provide = func(context.Context) (username, password string, _ error) { //nolint:unparam // go-redis fixes the type
			username, password = plain()
			return username, password, nil
		}
	}
	if provide != nil { // go-redis prefers it to CredentialsProvider
		opts.CredentialsProviderContext = func(ctx context.Context) (username, password string, err error) {
			err = credentialsProvider.Call(func() (err error) {
				username, password, err = provide(ctx)
				return err
			})
			return username, password, err
		}
	}
	return opts
}

var credentialsProvider = usercode.Func{Name: "redlock: a credentials provider"}

// GuardOnConnect returns a function that calls onConnect and returns its faults as errors, or nil if onConnect is nil.
func GuardOnConnect(onConnect func(context.Context, *redis.Conn) error) func(context.Context, *redis.Conn) error {
	if onConnect == nil {
		return nil
	}
	return func(ctx context.Context, cn *redis.Conn) error {
		return usercode.Func{Name: "redlock: OnConnect"}.Call(func() error { return onConnect(ctx, cn) })
	}
}

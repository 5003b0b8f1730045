package conn

import (
	"context"
	"sync"

	"github.com/redis/go-redis/v9/auth"
)

// A credentialsWatcher wraps the application's streaming credentials provider for one connection. go-redis re-authenticates
// a connection only when it returns to the pool, which a Conn never does. So the watcher calls changed when the credentials
// change, and the node replaces the connection.
type credentialsWatcher struct {
	provider auth.StreamingCredentialsProvider
	changed  func()

	mu sync.Mutex
	// used is what the connection has logged in with, and latest is the provider's newest update. Both are nil at first.
	used, latest *login
}

type login struct{ username, password string }

func loginOf(c auth.Credentials) *login {
	username, password := c.BasicAuth()
	return &login{username, password}
}

var _ auth.ContextStreamingCredentialsProvider = (*credentialsWatcher)(nil)

// Subscribe is SubscribeWithContext without a time limit.
func (w *credentialsWatcher) Subscribe(l auth.CredentialsListener) (auth.Credentials, auth.UnsubscribeFunc, error) {
	return w.SubscribeWithContext(context.Background(), l)
}

// SubscribeWithContext subscribes the watcher instead of the listener of go-redis.
func (w *credentialsWatcher) SubscribeWithContext(
	ctx context.Context, _ auth.CredentialsListener,
) (credentials auth.Credentials, unsubscribe auth.UnsubscribeFunc, err error) {
	err = credentialsProvider.Call(func() (err error) {
		if cancelable, is := w.provider.(auth.ContextStreamingCredentialsProvider); is {
			credentials, unsubscribe, err = cancelable.SubscribeWithContext(ctx, w)
		} else {
			credentials, unsubscribe, err = w.provider.Subscribe(w)
		}
		return err
	})
	if err == nil {
		w.record(&w.used, loginOf(credentials))
	}
	return credentials, unsubscribe, err
}

// OnNext is called with the provider's newest credentials. Some providers call it during Subscribe, or repeat the same
// credentials. Neither is a reason for a new connection, which would subscribe again.
func (w *credentialsWatcher) OnNext(credentials auth.Credentials) {
	w.record(&w.latest, loginOf(credentials))
}

// OnError ignores the provider's error, because the connection is already authenticated.
func (w *credentialsWatcher) OnError(error) {}

// record stores value in field, which is &w.used or &w.latest, and calls changed if the two logins now differ.
func (w *credentialsWatcher) record(field **login, value *login) {
	w.mu.Lock()
	*field = value
	differ := w.used != nil && w.latest != nil && *w.used != *w.latest
	w.mu.Unlock()
	if differ {
		w.changed()
	}
}

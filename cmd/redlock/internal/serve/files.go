package serve

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/gateway"
	"github.com/quorumlock/quorumlock/redlock/safetext"
)

// FilesInterval is the time between two checks for changes to the users and certificate files.
const FilesInterval = time.Second

// A fileSet is a group of files, such as a certificate and its key, that are reloaded together when one of them changes.
// Changes are detected by content, so it does not matter whether a file is overwritten, is replaced by a rename, or is
// behind a symbolic link that is switched, as on Kubernetes.
type fileSet struct {
	// what names the files in log messages.
	what  string
	names []string
	load  func() error

	// seen is the digest of the files at the last poll.
	seen [sha256.Size]byte
	// loaded is the digest of the files at the last call of load, whether or not that call succeeded.
	loaded [sha256.Size]byte
}

// newFileSet returns a fileSet that treats the current content as loaded. The caller must do that first load itself.
func newFileSet(what string, load func() error, names ...string) *fileSet {
	f := &fileSet{what: what, names: names, load: load}
	f.seen = f.digest()
	f.loaded = f.seen
	return f
}

// digest returns a digest of the files' content. It does not read pipes, which can be read only once, so a pipe counts as
// unchanged.
func (f *fileSet) digest() [sha256.Size]byte {
	all := sha256.New()
	for _, name := range f.names {
		var text []byte
		info, err := os.Stat(name)
		if err == nil && info.Mode().IsRegular() {
			text, err = safetext.ReadFile(name)
		}
		_, _ = fmt.Fprintln(all, len(text), errors.Is(err, fs.ErrNotExist), err != nil) // a hash never fails
		_, _ = all.Write(text)
	}
	return [sha256.Size]byte(all.Sum(nil))
}

// refresh reloads the files if they have changed since the last load and were identical in two consecutive polls. The second
// condition avoids loading a file that is still being written. If the new files are invalid, refresh logs that once, and the
// previous content stays in effect.
func (f *fileSet) refresh(log *slog.Logger) {
	now := f.digest()
	settled := now == f.seen
	f.seen = now
	if !settled || now == f.loaded {
		return
	}
	f.loaded = now
	if err := f.load(); err != nil {
		log.Error("the changed files are invalid, so the previous ones stay in effect", "files", f.what, "err", err)
		return
	}
	log.Info("reloaded the changed files", "files", f.what)
}

// watchFiles refreshes each set every FilesInterval until ctx is canceled.
func watchFiles(ctx context.Context, log *slog.Logger, sets []*fileSet) {
	for clock.Sleep(ctx, FilesInterval) == nil {
		for _, set := range sets {
			set.refresh(log)
		}
	}
}

// usersOption loads the users file, and registers it for reloading.
func (s *server) usersOption() (gateway.Option, error) {
	file := s.cmd.Users
	s.files = append(s.files, newFileSet("--users", func() error {
		users, err := readUsers(file)
		if err != nil {
			return err
		}
		return s.gateway.SetUsers(users)
	}, file))
	users, err := readUsers(file)
	return gateway.WithUsers(users), err
}

// tlsOption loads the gateway's TLS files, and registers them for reloading. A reload affects only new connections.
func (s *server) tlsOption() (gateway.Option, error) {
	var current atomic.Pointer[tls.Config]
	load := func() error {
		cfg, err := s.cmd.tlsConfig()
		if err == nil {
			current.Store(cfg)
		}
		return err
	}
	names := []string{s.cmd.TLSCert, s.cmd.TLSKey}
	if s.cmd.TLSClientCA != "" {
		names = append(names, s.cmd.TLSClientCA)
	}
	s.files = append(s.files, newFileSet("--tls-cert", load, names...))
	return gateway.WithTLS(&tls.Config{
		MinVersion:         tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return current.Load(), nil },
	}), load()
}

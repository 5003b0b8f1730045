package serve

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/safetext"
)

// FilesInterval is the time between two checks for changes to the users and certificate files.
const FilesInterval = time.Second

// rewritePatience multiplies the wait for files that are rewritten again and again with the same content. Each poll may have caught
// the writer at the same point, but the content may also be complete, and must then take effect at some time.
const rewritePatience = 10

// A fileSet is a group of files, such as a certificate and its key, that are reloaded together when one of them changes.
// Changes are detected by content, so it does not matter whether a file is overwritten, is replaced by a rename, or is
// behind a symbolic link that is switched, as on Kubernetes.
type fileSet struct {
	// what names the files in log messages and errors.
	what  string
	names []string
	// settle is the number of poll intervals for which the files must stay unchanged before they are loaded.
	settle int
	// load gets the content that has stayed unchanged. If it read the files again, it could catch the next writer halfway.
	load func(texts [][]byte) error

	// pipes holds the content of the files that are not regular files, by name.
	pipes map[string][]byte
	// seen is the state of the files at the last poll, and loaded their state at the last load that needs no retry.
	seen, loaded snapshot
	// unchanged and unwritten count the intervals since the content changed, and since the files were last written.
	unchanged, unwritten int
	// reported is true once the log says why the content in seen was refused.
	reported bool
}

// A snapshot is the state of the files of a fileSet.
type snapshot struct {
	texts    [][]byte
	modified []time.Time
	err      error
}

func (s snapshot) sameContent(other snapshot) bool {
	return slices.EqualFunc(s.texts, other.texts, bytes.Equal) && fmt.Sprint(s.err) == fmt.Sprint(other.err)
}

// An untimelyError refuses files for a reason that can pass while they stay unchanged, so the load is retried at each poll.
type untimelyError struct{ error }

// open loads the files for the first time.
func (f *fileSet) open() error {
	f.pipes = make(map[string][]byte)
	f.seen = f.read()
	f.loaded = f.seen
	return f.loadSeen()
}

func (f *fileSet) loadSeen() error {
	if f.seen.err != nil {
		return fmt.Errorf("%s: %w", f.what, f.seen.err)
	}
	return f.load(f.seen.texts)
}

// read returns the state of the files. A pipe can be read only once, so it keeps the content that it had at startup.
func (f *fileSet) read() snapshot {
	s := snapshot{texts: make([][]byte, len(f.names)), modified: make([]time.Time, len(f.names))}
	for i, name := range f.names {
		info, err := os.Stat(name)
		text, piped := f.pipes[name]
		switch {
		case err == nil && info.Mode().IsRegular():
			s.modified[i] = info.ModTime()
			text, err = safetext.ReadFile(name)
		case piped:
			err = nil
		case err == nil && f.seen.texts != nil:
			err = fmt.Errorf("%s is no longer a regular file", name)
		default:
			if text, err = safetext.ReadFile(name); err == nil && info != nil {
				f.pipes[name] = text
			}
		}
		s.texts[i], s.err = text, cmp.Or(s.err, err)
	}
	return s
}

// poll reads the files, and reports whether they have settled, so that nobody seems to be writing them.
func (f *fileSet) poll() (settled bool) {
	now := f.read()
	f.unchanged++
	f.unwritten++
	if !now.sameContent(f.seen) {
		f.unchanged, f.unwritten, f.reported = 0, 0, false
	} else if !slices.EqualFunc(now.modified, f.seen.modified, time.Time.Equal) {
		f.unwritten = 0
	}
	f.seen = now
	return f.unwritten >= f.settle || f.unchanged >= rewritePatience*f.settle
}

// refresh reloads the files if they have changed since the last load, and have settled. If the new files are invalid, refresh logs
// that once, and the previous content stays in effect.
func (f *fileSet) refresh(log *slog.Logger) {
	if !f.poll() || f.seen.sameContent(f.loaded) {
		return
	}
	err := f.loadSeen()
	if !errors.As(err, new(untimelyError)) {
		f.loaded = f.seen
	}
	switch {
	case err == nil:
		log.Info("reloaded the changed files", "files", f.what)
	case !f.reported:
		f.reported = true
		log.Error("the changed files are invalid, so the previous ones stay in effect", "files", f.what, "err", err)
	}
}

// watchFiles refreshes each set every FilesInterval until ctx is canceled.
func watchFiles(ctx context.Context, log *slog.Logger, sets []*fileSet) {
	for clock.Sleep(ctx, FilesInterval) == nil {
		for _, set := range sets {
			set.refresh(log)
		}
	}
}

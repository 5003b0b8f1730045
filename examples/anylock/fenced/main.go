//go:build unix

// Fenced is a correct client for redlock-chaos run. It checks its lease before each write, and its storage checks the
// fencing token. The argument is a directory for the data.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/redlockhistory"
)

var events = slog.New(slog.NewJSONHandler(os.Stdout, nil))

func main() {
	ttl, err := time.ParseDuration(os.Getenv("CHAOS_TTL_MS") + "ms")
	if err != nil || len(os.Args) != 2 {
		log.Fatal(`usage: redlock-chaos run --client "fenced DIRECTORY"`)
	}
	ctx := context.Background()
	locker, err := redlock.Open(ctx, strings.Split(os.Getenv("CHAOS_NODES"), ","),
		redlock.WithTTL(ttl),
		redlock.WithMaxTTL(ttl), // with the default, a restarted server grants no locks for 30 s
		redlock.WithHooks(redlockhistory.Hooks(os.Stdout, "", redlock.Hooks{})))
	if err != nil {
		log.Fatal(err)
	}
	names := strings.Split(os.Getenv("CHAOS_LOCKS"), ",")
	for { // until this process is killed
		if err := locker.Do(ctx, names[rand.N(len(names))], work); err != nil {
			log.Print(err)
		}
		time.Sleep(rand.N(100 * time.Millisecond))
	}
}

// work writes for 1.5 to 3.5 seconds, so most jobs depend on a renewal.
func work(_ context.Context, lease *redlock.Lease) error {
	for range 15 + rand.N(20) {
		if !lease.Valid() { // just after a pause, the context may not be canceled yet
			return redlock.ErrLost
		}
		applied, err := write(filepath.Join(os.Args[1], lease.Name()), lease.Token())
		if err != nil {
			return err
		}
		events.Info("lock", "event", "written", "lock", lease.Name(), "token", lease.Token(), "applied_at", applied, "fenced", true)
	}
	return nil
}

// write stands for a database. It rejects a token that is older than the newest one that it has seen.
func write(path string, token uint64) (applied time.Time, err error) {
	time.Sleep(80 * time.Millisecond)       // the request
	defer time.Sleep(20 * time.Millisecond) // the reply
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return applied, err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	if err := syscall.Flock(int(file.Fd()), syscall.LOCK_EX); err != nil {
		return applied, err
	}
	var newest uint64
	if _, _ = fmt.Fscan(file, &newest); token < newest { // a new file has no token
		return applied, fmt.Errorf("token %d is older than %d", token, newest)
	}
	_, err = file.WriteAt(fmt.Appendln(nil, token), 0)
	return time.Now(), err
}

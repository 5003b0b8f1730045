//go:build unix

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
)

// The test in this file lets doctor predict whether locks survive a failure, and then causes that failure.
// prediction_cases_test.go has the cases, and prediction_setups_test.go the setups.

const (
	// predictionTTL is also the MaxTTL, and so the length of a quarantine.
	predictionTTL = 3 * time.Second
	// detectionTime is how long Sentinel or Cluster takes to notice a failure.
	detectionTime = 3 * time.Second
	// hopelessAfter is how long the test waits for locks that it does not expect back. On an idle machine, a failover and its
	// quarantine take half as long.
	hopelessAfter = 20 * time.Second
)

// A breakage is one mistake in a working setup.
type breakage struct {
	name  string
	setup setup
	// breaks makes the mistake. It is nil for a healthy setup.
	breaks func(*installation)
	// fails causes the failure. The default is that of the setup.
	fails func(*installation)
	// cause is a text that one of doctor's faults or warnings must contain. If it is empty, doctor must find neither.
	cause string
	// note is a text that one of doctor's notes, or its list of what it has not checked, must contain.
	note string
	// survives is true if locks come back after the failure. Otherwise the case needs a cause or a note.
	survives bool
	// isRace is true if the timing of the servers decides whether locks come back.
	isRace bool
	// quick selects the case for runs without REDLOCK_PROVE.
	quick bool
}

func TestProveDoctor_PredictsWhetherLocksSurviveFailure(t *testing.T) {
	t.Parallel()
	quorumtest.NeedsRedis(t, 7, 0, "package topology")
	for _, b := range breakages(t) {
		if b.quick || testkit.FullRun() {
			t.Run(b.setup.name+"/"+b.name, b.predictAndTry)
		}
	}
}

func (b breakage) predictAndTry(t *testing.T) {
	t.Parallel()
	if !b.survives && b.cause == "" && b.note == "" {
		t.Fatal("doctor must name the cause if locks do not come back")
	}
	in := b.setup.start(t)
	if len(in.replicas) == 1 {
		awaitEstablishedReplica(t, in.replicas[0])
	}
	running := must(in.open()) // it stays connected, as a service does
	t.Cleanup(func() { _ = running.Close() })
	testkit.EventuallySucceeds(t, "the setup works", func() error {
		return errors.Join(running.Bootstrap(t.Context(), redlock.Forced()), useLock(t.Context(), running))
	})
	if b.breaks != nil {
		b.breaks(in)
	}

	var report prediction
	var code int
	if err := retry(t, answerDeadline, func() error { // Sentinels and Clusters take a moment to notice a change
		report, code = in.doctor()
		return b.judge(report)
	}); err != nil {
		t.Errorf("%v:\n%s", err, report)
	}
	if b.cause != "" && code != 0 && !report.hasUnusableNode() && in.tryLocks() == nil {
		t.Errorf("doctor exits with %d, but locks, renewals and releases work:\n%s", code, report)
	}

	fails, patience := b.setup.fails, hopelessAfter
	if b.fails != nil {
		fails = b.fails
	}
	if b.survives {
		patience = answerDeadline
	}
	fails(in)
	if err := retry(t, patience, in.tryLocks); (err == nil) != b.survives && !b.isRace {
		t.Errorf("after the failure, locks work: %t, want %t (%v); doctor had printed:\n%s", err == nil, b.survives, err, report)
	}
}

// judge returns an error unless the report says what the case expects.
func (b breakage) judge(report prediction) error {
	problems, notes := []string{}, slices.Clone(report.Unchecked)
	for _, f := range report.Findings {
		if f.Severity == redlock.Note.String() {
			notes = append(notes, f.Found)
		} else {
			problems = append(problems, f.Found)
		}
	}
	switch {
	case b.cause == "" && len(problems) > 0:
		return errors.New("doctor finds a problem, want none")
	case !strings.Contains(strings.Join(problems, "\n"), b.cause):
		return fmt.Errorf("no fault or warning names %q", b.cause)
	case !strings.Contains(strings.Join(notes, "\n"), b.note):
		return fmt.Errorf("no note names %q", b.note)
	}
	return nil
}

// retry calls try until it succeeds or patience has passed, and returns its last error.
func retry(t *testing.T, patience time.Duration, try func() error) error {
	t.Helper()
	for deadline := time.Now().Add(patience); ; {
		if err := try(); err == nil || time.Now().After(deadline) {
			return err
		}
		testkit.Must(t, clock.Sleep(t.Context(), time.Second))
	}
}

// A prediction is the output of doctor.
type prediction struct {
	Findings  []struct{ Severity, Code, Found string }
	Unchecked []string
}

func (p prediction) String() string { return string(must(json.MarshalIndent(p, "", "  "))) }

// hasUnusableNode reports whether a node grants no locks at all, which is a fault even if the other nodes are a quorum.
func (p prediction) hasUnusableNode() bool {
	for _, f := range p.Findings {
		if f.Code == "silent" || f.Code == "guard" || strings.HasPrefix(f.Found, "cannot issue fencing tokens") {
			return true
		}
	}
	return false
}

func (in *installation) doctor() (report prediction, code int) {
	in.t.Helper()
	environ := []string{"REDLOCK_NODES=" + strings.Join(in.urls, ",")}
	stdout, stderr, code := start(in.t, environ, "doctor", "--json", "--name", "jobs:check", "--for", "100ms", "--ttl", "20s").end()
	if err := json.Unmarshal([]byte(stdout), &report); err != nil {
		in.t.Fatalf("doctor has printed %q and %q: %v", stdout, stderr, err)
	}
	if strings.Contains(stdout+stderr, outdatedPassword) {
		in.t.Errorf("doctor has printed a password: %s%s", stdout, stderr)
	}
	return report, code
}

func (in *installation) open() (*redlock.Locker, error) {
	return redlock.Open(in.t.Context(), in.urls, redlock.WithTTL(predictionTTL), redlock.WithMaxTTL(predictionTTL))
}

// tryLocks uses a lock with a new Locker.
func (in *installation) tryLocks() error {
	locker, err := in.open()
	if err != nil {
		return err
	}
	defer locker.Close()
	return useLock(in.t.Context(), locker)
}

// useLock acquires, renews and releases a lock twice. The second time shows that the release has freed the lock.
func useLock(ctx context.Context, locker *redlock.Locker) error {
	if err := useLockOnce(ctx, locker); err != nil {
		return err
	}
	return useLockOnce(ctx, locker)
}

func useLockOnce(ctx context.Context, locker *redlock.Locker) error {
	lease, err := locker.Acquire(ctx, "jobs:nightly", redlock.WithMaxWait(time.Second))
	if err != nil {
		return err
	}
	err = clock.Sleep(ctx, 10*time.Millisecond) // a renewal in the same millisecond writes nothing
	return errors.Join(err, lease.Extend(ctx), lease.Release(ctx))
}

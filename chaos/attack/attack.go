//go:build unix

package attack

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// An Attack is one fault, applied to one or more targets. [Faults] lists the supported faults for each kind of target.
type Attack struct {
	_ struct{}

	Fault   string
	Targets []string // such as "pid:4711" or "container:redis-1"
	For     time.Duration
	// Guard is the command that runs [Guard]. It gets a file as its last argument.
	Guard []string
}

// Validate returns an error if the attack is invalid whatever state its targets are in.
func (a Attack) Validate() error {
	if a.For < 0 {
		return fmt.Errorf("a fault cannot last %v: want a duration that is not negative", a.For)
	}
	for i, target := range a.Targets {
		err := validate(a.Fault, target)
		if slices.Contains(a.Targets[:i], target) {
			err = errors.New("the target is named twice")
		}
		if err != nil {
			return fmt.Errorf("cannot %s %s: %w", a.Fault, target, err)
		}
	}
	return nil
}

// Permanent returns the targets whose fault cannot be undone: killed processes.
func (a Attack) Permanent() []string {
	return slices.DeleteFunc(slices.Clone(a.Targets), func(target string) bool {
		return a.Fault != "kill" || !strings.HasPrefix(target, "pid:")
	})
}

// Run injects the fault, and returns once the fault has been undone. If ctx is canceled, the fault ends early. If Run
// returns nil, all targets but the [Attack.Permanent] ones were put back.
func (a Attack) Run(ctx context.Context) error {
	if err := a.Validate(); err != nil {
		return err
	}
	var do, undo []Action
	for _, target := range a.Targets { // before any of them is touched
		begin, end, err := prepare(ctx, a.Fault, target)
		if err != nil {
			return fmt.Errorf("cannot %s %s: %w", a.Fault, target, err)
		}
		do, undo = append(do, begin...), append(undo, end...)
	}
	guard, err := a.startGuard(undo)
	if err != nil {
		return fmt.Errorf("no fault was injected, because the helper process that undoes it could not start: %w", err)
	}
	for _, action := range do {
		if err = action.run(ctx); err != nil {
			err = fmt.Errorf("cannot %s %s: %w", a.Fault, action.Target, err)
			break
		}
	}
	if err == nil {
		select {
		case <-time.After(a.For):
		case <-ctx.Done():
		}
		err = vanished(undo)
	}
	return errors.Join(err, guard.end())
}

// vanished returns an error for the targets that no longer exist. The guard skips them, since no attempt can succeed.
func vanished(undos []Action) (err error) {
	for _, u := range slices.CompactFunc(slices.Clone(undos), func(a, b Action) bool { return a.Target == b.Target }) {
		if u.isGone() {
			err = errors.Join(err, fmt.Errorf("%s disappeared during the attack, and cannot be restored", u.Target))
		}
	}
	return err
}

// A guard is the process that undoes the faults, even if the attacking process is killed.
type guard struct {
	cmd     *exec.Cmd
	journal string
	input   io.Closer
	stderr  bytes.Buffer
}

// startGuard writes the undo actions to a file, and starts the guard process that will perform them.
func (a Attack) startGuard(undos []Action) (*guard, error) {
	if err := os.MkdirAll(Folder(), 0o700); err != nil {
		return nil, err
	}
	journal, err := os.CreateTemp(Folder(), "attack-*.json")
	if err != nil {
		return nil, err
	}
	defer journal.Close() //nolint:errcheck // the guard has its own descriptor
	// The guard inherits the file lock, so the lock is held for as long as the guard runs.
	err = errors.Join(syscall.Flock(int(journal.Fd()), syscall.LOCK_EX), json.NewEncoder(journal).Encode(undos))
	if err != nil {
		return nil, errors.Join(err, os.Remove(journal.Name()))
	}
	g := &guard{journal: journal.Name(), cmd: exec.Command(a.Guard[0], append(a.Guard[1:len(a.Guard):len(a.Guard)], journal.Name())...)}
	g.cmd.Stderr, g.cmd.ExtraFiles = &g.stderr, []*os.File{journal}
	g.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // Ctrl-C ends only the attack
	if g.input, err = g.cmd.StdinPipe(); err == nil {
		err = g.cmd.Start()
	}
	if err != nil {
		return nil, errors.Join(err, os.Remove(journal.Name()))
	}
	return g, nil
}

// end tells the guard to undo the faults, and waits for it. If the guard fails or was killed, this process undoes them.
func (g *guard) end() error {
	_ = g.input.Close()
	if err := g.cmd.Wait(); err != nil {
		if again := (Left{File: g.journal}).Undo(); again != nil {
			return fmt.Errorf("the fault is still in effect; run attack --undo to try again: %w\nthe helper process could not undo it either: %w: %s", again, err, bytes.TrimSpace(g.stderr.Bytes()))
		}
	}
	return nil
}

// Guard waits until input is closed, which happens when the attacking process finishes or is killed. It then performs the
// undo actions in file.
func Guard(input io.Reader, file string) error {
	if _, err := io.Copy(io.Discard, input); err != nil {
		return err
	}
	return Left{File: file}.Undo()
}

// Folder returns the directory in which attacks record their undo actions.
func Folder() string {
	return filepath.Join(os.TempDir(), fmt.Sprintf("redlock-chaos-%d", os.Getuid()))
}

// A Left holds the undo actions of an attack that was killed together with its guard.
type Left struct {
	File  string
	Undos []Action // the actions that undo the attack
}

// FindLeft returns the undo actions that earlier attacks have left behind.
func FindLeft() ([]Left, error) {
	files, err := filepath.Glob(filepath.Join(Folder(), "attack-*.json"))
	var left []Left
	for _, name := range files {
		file, failed := os.Open(name)
		if errors.Is(failed, os.ErrNotExist) {
			continue // its guard has just finished
		}
		if failed == nil && syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) == nil {
			l := Left{File: name}
			failed = json.NewDecoder(file).Decode(&l.Undos)
			left = append(left, l)
		}
		err = errors.Join(err, failed, file.Close())
	}
	return left, err
}

// Undo performs the undo actions, and removes their file.
func (l Left) Undo() error {
	text, err := os.ReadFile(l.File)
	if err == nil {
		err = json.Unmarshal(text, &l.Undos)
	}
	for _, u := range l.Undos {
		err = errors.Join(err, u.undo())
	}
	if err != nil {
		return err
	}
	return os.Remove(l.File)
}

// An Action is a signal to a process, or a command for Docker.
type Action struct {
	Target string `json:"target"`
	// Started is the start time of the process, which distinguishes it from a later process with the same ID.
	PID     int            `json:"pid,omitempty"`
	Started string         `json:"started,omitempty"`
	Signal  syscall.Signal `json:"signal,omitempty"`
	Command []string       `json:"command,omitempty"`
}

// String returns the action as a shell command.
func (a Action) String() string {
	if a.PID != 0 {
		return fmt.Sprintf("kill -%d %d", a.Signal, a.PID)
	}
	return strings.Join(a.Command, " ")
}

func (a Action) run(ctx context.Context) error {
	if a.PID != 0 {
		return syscall.Kill(a.PID, a.Signal)
	}
	_, err := run(ctx, a.Command...)
	return err
}

// undoLimit is how long Docker may take to undo a fault.
const undoLimit = 2 * time.Minute

// isGone reports whether the action's target is known to exist no longer.
func (a Action) isGone() bool {
	if a.PID != 0 {
		state, err := readProcessState(a.PID)
		return errors.Is(err, syscall.ESRCH) || err == nil && (state.started != a.Started || state.dead)
	}
	ctx, cancel := context.WithTimeout(context.Background(), undoLimit)
	defer cancel()
	_, err := inspect(ctx, a.Command[len(a.Command)-1])
	return errors.Is(err, errNoContainer)
}

// undo runs the action, unless the fault has already been undone or the target no longer exists.
func (a Action) undo() error {
	ctx, cancel := context.WithTimeout(context.Background(), undoLimit)
	defer cancel()
	if a.PID != 0 && a.isGone() {
		return nil
	}
	err := a.run(ctx)
	if err != nil && a.PID == 0 && isRestored(ctx, a.Command) {
		return nil
	}
	return err
}

// run runs a command and returns its standard output. Docker prints warnings to standard error even if it succeeds.
func run(ctx context.Context, command ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Stderr, cmd.WaitDelay = &stderr, time.Second
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", strings.Join(command, " "), err, bytes.TrimSpace(append(out, stderr.Bytes()...)))
	}
	return string(out), nil
}

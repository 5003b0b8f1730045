package containers

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"
	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/log"

	"github.com/quorumlock/quorumlock/chaos/internal/wait"
)

// Label is the label of everything that this package creates in the engine. Its value identifies the process that
// created it.
const Label = "redlock.chaos.owner"

// Prepare sets the environment variables that testcontainers-go reads at its first use, unless they are already set,
// and turns its log off. Call it before anything else in this package.
//
//   - TESTCONTAINERS_RYUK_DISABLED=true: this package removes what it creates, so the cleanup container of
//     testcontainers-go is not needed.
//   - TESTCONTAINERS_HOST_OVERRIDE=localhost, if this machine looks like a container itself. Otherwise ports would be
//     expected at the container's gateway.
func Prepare() error {
	settings := map[string]string{"TESTCONTAINERS_RYUK_DISABLED": "true"}
	if _, err := os.Stat("/.dockerenv"); err == nil {
		settings["TESTCONTAINERS_HOST_OVERRIDE"] = "localhost"
	}
	for name, value := range settings {
		if _, set := os.LookupEnv(name); !set {
			if err := os.Setenv(name, value); err != nil {
				return fmt.Errorf("containers: %w", err)
			}
		}
	}
	log.SetDefault(log.NewNoopLogger())
	return nil
}

// ErrNoEngine means that no Docker Engine responds.
var ErrNoEngine = errors.New("containers: no Docker Engine responds")

// Available returns nil if there is a Docker Engine, and otherwise an error that wraps [ErrNoEngine] and the reason.
func Available(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, engineLimit)
	defer cancel()
	engine, err := client.New(client.FromEnv)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrNoEngine, err)
	}
	_, err = engine.Ping(ctx, client.PingOptions{})
	if err = errors.Join(err, engine.Close()); err != nil {
		return fmt.Errorf("%w: %w", ErrNoEngine, err)
	}
	return nil
}

// engineLimit is how long one request to the engine may take on a busy machine.
const engineLimit = time.Minute

// connect returns a client of the engine. The caller must close it.
func connect(ctx context.Context) (*testcontainers.DockerClient, error) {
	engine, err := testcontainers.NewDockerClientWithOpts(ctx)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNoEngine, err)
	}
	return engine, nil
}

// owner identifies this process by its PID, its start time and processScope. A PID alone is not enough: PIDs are reused,
// and other machines and namespaces have the same ones.
func owner() string {
	return fmt.Sprintf("%d-%s@%s", os.Getpid(), startOf(os.Getpid()), processScope())
}

// processScope identifies the current boot of this machine and this process's PID namespace. Processes on other machines or in other
// namespaces may use the same engine, and are not visible from here.
func processScope() string {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	space, failed := os.Readlink("/proc/self/ns/pid")
	if err != nil || failed != nil { // a system without /proc
		name, _ := os.Hostname()
		return name
	}
	if self, _ := os.Readlink("/proc/self"); self != strconv.Itoa(os.Getpid()) {
		return unknownScope
	}
	return strings.TrimSpace(string(boot)) + "/" + space
}

// unknownScope is the scope of a process whose /proc belongs to another PID namespace. Such a process cannot check whether any
// owner is alive.
const unknownScope = "hidden"

// startOf returns when a process was started, in clock ticks since boot, or "" if it does not exist.
func startOf(pid int) string {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return ""
	}
	// The second field is the program's name in parentheses, which may contain any character.
	_, rest, _ := strings.Cut(string(stat), ") ")
	fields := strings.Fields(rest)
	const startTime = 22 - 3 // field 22 of proc(5), where rest begins with field 3
	if len(fields) <= startTime {
		return ""
	}
	return fields[startTime]
}

// abandoned reports whether the process that created the labelled object is known to be gone.
func abandoned(labels map[string]string) bool { return isGone(labels[Label], processScope()) }

// isGone reports whether an owner is known to be gone, as seen from here. Earlier versions wrote owners without a scope.
func isGone(owner, here string) bool {
	process, processScope, known := strings.Cut(owner, "@")
	if here == unknownScope || known && processScope != here {
		return false
	}
	id, ticks, _ := strings.Cut(process, "-")
	pid, err := strconv.Atoi(id)
	if err != nil || pid <= 0 {
		return true
	}
	if ticks == "" { // a system without /proc
		return errors.Is(syscall.Kill(pid, 0), syscall.ESRCH)
	}
	return startOf(pid) != ticks
}

// Sweep removes what killed runs have left behind, and returns how many objects it removed.
func Sweep(ctx context.Context) (removed int, err error) {
	engine, err := connect(ctx)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, engine.Close()) }()
	return removeAbandoned(ctx, engine)
}

// removeAbandoned tries again while another process removes the same objects: the engine refuses both then.
func removeAbandoned(ctx context.Context, engine *testcontainers.DockerClient) (removed int, err error) {
	err = wait.Until(ctx, engineLimit, func(ctx context.Context) error {
		now, err := sweep(ctx, engine, abandoned)
		removed += now
		return err
	})
	return removed, err
}

// sweep removes every object that has [Label] and whose labels match. Containers are removed first, because they use
// the others.
func sweep(ctx context.Context, engine *testcontainers.DockerClient, of func(labels map[string]string) bool) (removed int, err error) {
	ours := make(client.Filters).Add("label", Label)
	var errs []error
	count := func(err error) {
		switch {
		case err == nil:
			removed++
		case !errdefs.IsNotFound(err): // another process that starts now has removed it
			errs = append(errs, fmt.Errorf("containers: %w", err))
		}
	}
	list, err := engine.ContainerList(ctx, client.ContainerListOptions{All: true, Filters: ours})
	errs = append(errs, err)
	for _, c := range list.Items {
		if of(c.Labels) {
			_, err := engine.ContainerRemove(ctx, c.ID, client.ContainerRemoveOptions{RemoveVolumes: true, Force: true})
			count(err)
		}
	}
	nets, err := engine.NetworkList(ctx, client.NetworkListOptions{Filters: ours})
	errs = append(errs, err)
	for _, n := range nets.Items {
		if of(n.Labels) {
			_, err := engine.NetworkRemove(ctx, n.ID, client.NetworkRemoveOptions{})
			count(err)
		}
	}
	volumes, err := engine.VolumeList(ctx, client.VolumeListOptions{Filters: ours})
	errs = append(errs, err)
	for _, v := range volumes.Items {
		if of(v.Labels) {
			_, err := engine.VolumeRemove(ctx, v.Name, client.VolumeRemoveOptions{Force: true})
			count(err)
		}
	}
	return removed, errors.Join(errs...)
}

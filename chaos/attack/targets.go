//go:build unix

package attack

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// Faults lists the faults of each kind of target.
var Faults = map[string][]string{
	"pid":       {"pause", "kill"},
	"container": {"pause", "kill", "restart", "disconnect"},
}

// validate checks the form of a target, and whether its kind has the fault.
func validate(fault, target string) error {
	kind, name, _ := strings.Cut(target, ":")
	faults, known := Faults[kind]
	switch pid, err := strconv.Atoi(name); {
	case !known || name == "" || strings.HasPrefix(name, "-"):
		return errors.New(`want a target such as "pid:4711" or "container:redis-1"`)
	case !slices.Contains(faults, fault):
		return fmt.Errorf("unsupported fault for a %s target: want one of %s", kind, strings.Join(faults, ", "))
	case kind == "pid" && (err != nil || pid < 2 || pid > math.MaxInt32 || pid == os.Getpid()):
		return errors.New("want a process ID above 1 that is not this command's own")
	}
	return nil
}

// prepare inspects a valid target without changing it. It returns the actions that start the fault and those that end it.
func prepare(ctx context.Context, fault, target string) (do, undo []Action, err error) {
	kind, name, _ := strings.Cut(target, ":")
	if kind == "pid" {
		return ofProcess(fault, target, name)
	}
	return ofContainer(ctx, fault, target, name)
}

func ofProcess(fault, target, name string) (do, undo []Action, err error) {
	pid, err := strconv.Atoi(name)
	if err != nil {
		return nil, nil, err
	}
	state, err := readProcessState(pid)
	if err != nil {
		return nil, nil, err
	}
	signal := func(s syscall.Signal) []Action {
		return []Action{{Target: target, PID: pid, Started: state.started, Signal: s}}
	}
	switch {
	case fault == "kill": // there is no undo: only the process's supervisor can restart it
		return signal(syscall.SIGKILL), nil, nil
	case state.stopped:
		return nil, nil, errors.New("the process is already paused")
	}
	return signal(syscall.SIGSTOP), signal(syscall.SIGCONT), nil
}

// A processState distinguishes a process from a later one with the same ID, on systems that report start times.
type processState struct {
	started string
	stopped bool
	dead    bool // it has exited, and its parent has not collected it
}

func readProcessState(pid int) (s processState, err error) {
	if err := syscall.Kill(pid, 0); err != nil {
		return s, err
	}
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if errors.Is(err, os.ErrNotExist) {
		return s, nil // not Linux, so there is no /proc
	}
	rest := string(text[bytes.LastIndexByte(text, ')')+1:]) // the name of the program may have any character
	if fields := strings.Fields(rest); len(fields) > 19 {
		s.stopped, s.dead, s.started = fields[0] == "T", fields[0] == "Z", fields[19]
	}
	return s, err
}

// A container has the fields of the output of docker inspect that an attack needs.
type container struct {
	ID, Name        string
	HostConfig      struct{ AutoRemove bool }
	State           struct{ Running, Paused bool }
	NetworkSettings struct{ Networks map[string]network }
}

// A network describes a container's connection to one Docker network.
type network struct {
	Aliases, Links []string
	IPAMConfig     *struct{ IPv4Address, IPv6Address string }
	DriverOpts     map[string]string
}

var errNoContainer = errors.New("there is no such container")

// noContainer matches what Docker says about a missing container. It also says "no such" about a missing socket or host.
var noContainer = regexp.MustCompile(`(?i)no such (container|object)`)

// inspect returns the container with that name, or whose ID has that prefix.
func inspect(ctx context.Context, name string) (c container, err error) {
	text, err := run(ctx, "docker", "inspect", "--type", "container", name)
	if err != nil && noContainer.MatchString(err.Error()) {
		return c, errNoContainer
	} else if err != nil {
		return c, err
	}
	var found []container
	if err := json.Unmarshal([]byte(text), &found); err != nil || len(found) != 1 {
		return c, fmt.Errorf("unexpected output from docker inspect: %q", text)
	}
	return found[0], nil
}

// shortIDLength is the length of the IDs that Docker displays. Docker also accepts shorter prefixes, so a mistyped name could
// match another container's ID.
const shortIDLength = 12

func ofContainer(ctx context.Context, fault, target, name string) (do, undo []Action, err error) {
	c, err := inspect(ctx, name)
	switch {
	case err != nil:
		return nil, nil, err
	case c.Name != "/"+name && len(name) < shortIDLength:
		return nil, nil, errNoContainer
	case !c.State.Running || c.State.Paused:
		return nil, nil, errors.New("the container is stopped or paused")
	case fault == "kill" && c.HostConfig.AutoRemove:
		return nil, nil, errors.New("the container was started with --rm, so Docker would delete it; use pause or restart")
	}
	docker := func(args ...string) Action {
		return Action{Target: target, Command: append([]string{"docker"}, args...)}
	}
	switch fault {
	case "pause":
		return []Action{docker("pause", name)}, []Action{docker("unpause", name)}, nil
	case "kill", "restart":
		return []Action{docker(fault, name)}, []Action{docker("start", name)}, nil
	}
	for _, id := range slices.Sorted(maps.Keys(c.NetworkSettings.Networks)) {
		if id == "host" || id == "none" {
			continue
		}
		do = append(do, docker("network", "disconnect", id, name))
		options := append([]string{"network", "connect"}, c.NetworkSettings.Networks[id].options()...)
		undo = append(undo, docker(append(options, id, name)...))
	}
	if len(do) == 0 {
		return nil, nil, errors.New("the container uses the host network or none; use pause, or redlock-chaos proxy")
	}
	return do, undo, nil
}

// options returns the options of docker network connect that restore the container's aliases and address.
func (n network) options() (list []string) {
	add := func(option string, values ...string) {
		for _, value := range values {
			if value != "" {
				list = append(list, option, value)
			}
		}
	}
	add("--alias", n.Aliases...)
	add("--link", n.Links...)
	if n.IPAMConfig != nil {
		add("--ip", n.IPAMConfig.IPv4Address)
		add("--ip6", n.IPAMConfig.IPv6Address)
	}
	for _, option := range slices.Sorted(maps.Keys(n.DriverOpts)) {
		add("--driver-opt", option+"="+n.DriverOpts[option])
	}
	return list
}

// isRestored reports whether there is nothing to undo, because the fault never began or has already been undone. undo is one of
// the commands of [ofContainer].
func isRestored(ctx context.Context, undo []string) bool {
	c, err := inspect(ctx, undo[len(undo)-1])
	switch {
	case err != nil:
		return errors.Is(err, errNoContainer)
	case undo[1] == "unpause":
		return !c.State.Paused
	case undo[1] == "start":
		return c.State.Running
	}
	_, connected := c.NetworkSettings.Networks[undo[len(undo)-2]]
	return connected
}

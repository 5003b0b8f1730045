package containers

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/client"
	"github.com/testcontainers/testcontainers-go"

	"github.com/quorumlock/quorumlock/chaos/clockshim"
	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/internal/wait"
	"github.com/quorumlock/quorumlock/chaos/servers"
)

// Options configure a cluster. The zero value is valid.
type Options struct {
	_ struct{}

	// Command is the program of the clients, which must call [servers.RunClient]. Default: this program without
	// arguments.
	Command []string
	// Note receives a message before each step that takes long, such as building the image. Default: none.
	Note func(string)
}

// New returns a cluster whose servers are containers and whose clients are processes. The seed determines the jitter of
// delays, the lost packets, and the random choices of the clients.
func New(seed uint64, opts Options) *servers.SeparateProcesses {
	return servers.NewSeparateServers(seed, NewFleet(opts.Note), opts.Command...)
}

// A Fleet is a [servers.Fleet] of containers. Use [NewFleet].
type Fleet struct {
	note   func(string)
	engine *testcontainers.DockerClient
	run    string // identifies the fleet among those of this process
	image  string
	folder string // has the clockshim library and the files of the servers, and is mounted into their containers
	keeper string // id of the container that keeps the servers' file systems while they are down
}

// NewFleet returns a fleet. It calls note before each step that takes long. note may be nil.
func NewFleet(note func(string)) *Fleet {
	if note == nil {
		note = func(string) {}
	}
	return &Fleet{note: note}
}

// Kind returns "containers".
func (*Fleet) Kind() string { return "containers" }

// Can implements [servers.Fleet].
func (*Fleet) Can(kind experiment.FaultKind) bool {
	return slices.Contains([]experiment.FaultKind{
		experiment.Kill, experiment.KillWiped, experiment.Shutdown, experiment.ShutdownWiped, experiment.KillByMemory,
		experiment.FullDisk, experiment.Disconnect, experiment.ClockRate, experiment.ClockStep,
		experiment.Failover, experiment.SplitBrain, experiment.Failback, experiment.SlotMigration, experiment.SentinelFailover,
	}, kind)
}

// Start removes what killed runs have left, gets the image, and starts all servers concurrently.
func (f *Fleet) Start(ctx context.Context, s experiment.Scenario) (started []servers.Server, err error) {
	defer func() {
		if err != nil {
			started, err = nil, errors.Join(err, f.Close())
		}
	}()
	if f.engine, err = connect(ctx); err != nil {
		return nil, err
	}
	if _, err := removeAbandoned(ctx, f.engine); err != nil {
		return nil, err
	}
	if f.image, err = Image(ctx, f.note); err != nil {
		return nil, err
	}
	if f.folder, err = os.MkdirTemp("", "redlock-containers-"); err != nil {
		return nil, fmt.Errorf("containers: %w", err)
	}
	f.run = filepath.Base(f.folder)
	library, err := clockshim.Build(ctx, f.folder)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(f.folder, 0o755); err != nil { // servers run as other users
		return nil, fmt.Errorf("containers: %w", err)
	}
	if err := f.prepare(ctx, s.Servers()); err != nil {
		return nil, err
	}
	started = make([]servers.Server, s.Servers())
	return started, wait.All(len(started), func(node int) error {
		one := &server{fleet: f, name: experiment.NodeName(node), sharded: s.Topology == experiment.Sharded, sentinel: s.IsSentinel(node)}
		started[node] = one
		if err := one.create(ctx, f.disk(node), filepath.Base(library)); err != nil {
			return fmt.Errorf("containers: starting %s: %w", one.name, err)
		}
		return nil
	})
}

// labels returns the labels of everything that the fleet creates.
func (f *Fleet) labels() map[string]string {
	return map[string]string{Label: owner(), fleetLabel: f.run}
}

// fleetLabel is the label that distinguishes the fleets of one process.
const fleetLabel = "redlock.chaos.fleet"

// diskSize is the size of a server's file system. It is about twice what a run of some minutes needs.
const diskSize = 64 << 20

// prepare creates the network, a file system for each server, and a container that uses all file systems, because the
// engine deletes an in-memory file system that no container uses.
func (f *Fleet) prepare(ctx context.Context, nodes int) error {
	_, err := f.engine.NetworkCreate(ctx, f.run, client.NetworkCreateOptions{Driver: "bridge", Labels: f.labels()})
	if err != nil {
		return fmt.Errorf("containers: creating a network: %w", err)
	}
	var disks []mount.Mount
	for node := range nodes {
		_, err := f.engine.VolumeCreate(ctx, client.VolumeCreateOptions{
			Name: f.disk(node), Driver: "local", Labels: f.labels(),
			DriverOpts: map[string]string{"type": "tmpfs", "device": "tmpfs", "o": fmt.Sprintf("size=%d,mode=1777", diskSize)},
		})
		if err != nil {
			return fmt.Errorf("containers: creating a file system: %w", err)
		}
		disks = append(disks, mount.Mount{Type: mount.TypeVolume, Source: f.disk(node), Target: "/keep/" + experiment.NodeName(node)})
	}
	keeper, err := testcontainers.Run(ctx, f.image,
		testcontainers.WithName(f.run+"-keeper"), testcontainers.WithLabels(f.labels()),
		testcontainers.WithCmd("redis-server", "--save", "", "--bind", "127.0.0.1"),
		testcontainers.WithHostConfigModifier(func(host *container.HostConfig) { host.Mounts = disks }),
	)
	if err != nil {
		return fmt.Errorf("containers: starting the container that keeps the disks: %w", err)
	}
	f.keeper = keeper.GetContainerID()
	return nil
}

func (f *Fleet) disk(node int) string { return f.run + "-" + experiment.NodeName(node) }

// Close removes everything that the fleet has created.
func (f *Fleet) Close() (err error) {
	if f.engine == nil {
		return nil
	}
	if f.run != "" {
		ctx, cancel := context.WithTimeout(context.Background(), engineLimit)
		defer cancel()
		_, err = sweep(ctx, f.engine, func(labels map[string]string) bool { return labels[fleetLabel] == f.run })
	}
	err = errors.Join(err, f.engine.Close(), os.RemoveAll(f.folder))
	f.engine = nil
	return err
}

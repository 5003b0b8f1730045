package containers

import (
	"archive/tar"
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"
	"github.com/redis/go-redis/v9"
	"github.com/testcontainers/testcontainers-go"

	"github.com/quorumlock/quorumlock/chaos/clockshim"
	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/internal/wait"
	"github.com/quorumlock/quorumlock/chaos/servers"
)

// A server is one container. It implements [servers.Peer].
type server struct {
	fleet    *Fleet
	name     string
	sharded  bool // it runs in cluster mode
	sentinel bool // it runs as a Sentinel
	*testcontainers.DockerContainer

	clock  *clockshim.Clock
	addr   string
	alive  bool
	memory int  // number of the folder with the data; a new number means no data
	full   bool // the disk was filled
}

const (
	control = "/chaos" // path of the fleet's folder in the container
	port    = "6379/tcp"
	// memoryLimit is the memory limit of a container, including its in-memory disk.
	memoryLimit = 192 << 20
)

// create creates and starts the container. library is the name of clockshim's in the fleet's folder.
func (s *server) create(ctx context.Context, disk, library string) (err error) {
	command, err := s.install(ctx)
	if err != nil {
		return err
	}
	if s.clock, err = clockshim.NewClock(filepath.Join(s.fleet.folder, s.name+".clock")); err != nil {
		return err
	}
	preload := clockshim.Env(control+"/"+library, control+"/"+s.name+".clock")
	s.DockerContainer, err = testcontainers.Run(ctx, s.fleet.image,
		testcontainers.WithName(s.fleet.run+"-"+s.name), testcontainers.WithLabels(s.fleet.labels()),
		testcontainers.WithConfigModifier(func(config *container.Config) { config.Env = append(config.Env, preload...) }),
		testcontainers.WithExposedPorts(port),
		testcontainers.WithCmd(command...),
		testcontainers.CustomizeRequest(testcontainers.GenericContainerRequest{
			ContainerRequest: testcontainers.ContainerRequest{Networks: []string{s.fleet.run}},
		}),
		testcontainers.WithHostConfigModifier(func(host *container.HostConfig) {
			host.Memory, host.MemorySwap = memoryLimit, memoryLimit
			host.Mounts = []mount.Mount{
				{Type: mount.TypeVolume, Source: disk, Target: "/data"},
				{Type: mount.TypeBind, Source: s.fleet.folder, Target: control, ReadOnly: true},
			}
			// Only this machine needs to reach the port.
			host.PortBindings = network.PortMap{network.MustParsePort(port): {{HostIP: netip.MustParseAddr("127.0.0.1")}}}
		}),
	)
	if err != nil {
		return err
	}
	return s.ready(ctx)
}

// install writes the configuration file of a new server, and returns the command that starts the server.
func (s *server) install(ctx context.Context) (command []string, err error) {
	if !s.sentinel {
		return []string{"redis-server", control + "/" + s.name + ".conf"}, s.configure()
	}
	// A Sentinel replaces its configuration file, so the file is on the server's disk, in a folder that any user may write.
	const folder, file = "sentinel/", "sentinel/sentinel.conf"
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	if err := errors.Join(
		w.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: folder, Mode: 0o777}),
		w.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: file, Mode: 0o666}),
		w.Close(),
	); err != nil {
		return nil, err
	}
	command = []string{"redis-server", "/data/" + file, "--sentinel", "--port", strings.TrimSuffix(port, "/tcp"), "--protected-mode", "no"}
	return command, s.extractToDisk(ctx, &archive)
}

// configure writes the server's configuration file, which is read at each start.
func (s *server) configure() error {
	text := fmt.Sprintf(`bind *
protected-mode no
dir /data
save ""
appendonly yes
appendfsync always
appenddirname memory-%d
auto-aof-rewrite-min-size 8mb
enable-debug-command yes
`, s.memory)
	if s.sharded {
		text += "cluster-enabled yes\n"
	}
	return os.WriteFile(filepath.Join(s.fleet.folder, s.name+".conf"), []byte(text), 0o644)
}

// ready determines the server's address, which changes with each start, and waits until it responds.
func (s *server) ready(ctx context.Context) error {
	err := wait.Until(ctx, engineLimit, func(ctx context.Context) error {
		addr, err := s.PortEndpoint(ctx, port, "")
		if err != nil {
			return err
		}
		s.addr = strings.Replace(addr, "localhost:", "127.0.0.1:", 1) // the port is bound to this address; the name may resolve to another one
		return s.ping(ctx)
	})
	if err != nil {
		return errors.Join(fmt.Errorf("the server does not respond: %w", err), errors.New(s.lastLogs()))
	}
	s.alive = true
	return nil
}

// ping does not use the client library, which would log every refused connection.
func (s *server) ping(ctx context.Context) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", s.addr)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // the result is already known
	if deadline, ok := ctx.Deadline(); ok {
		_ = conn.SetDeadline(deadline)
	}
	if _, err := conn.Write([]byte("PING\r\n")); err != nil {
		return err
	}
	said, err := bufio.NewReader(conn).ReadString('\n')
	if err == nil && said != "+PONG\r\n" {
		err = fmt.Errorf("unexpected reply to PING: %q", said)
	}
	return err
}

// Addr returns the server's current address.
func (s *server) Addr() string { return s.addr }

// PeerAddr returns the server's address in the fleet's network.
func (s *server) PeerAddr(ctx context.Context) (string, error) {
	ip, err := s.ContainerIP(ctx)
	if err != nil {
		return "", fmt.Errorf("containers: the address of %s: %w", s.name, err)
	}
	return net.JoinHostPort(ip, strings.TrimSuffix(port, "/tcp")), nil
}

// Alive reports whether the container runs.
func (s *server) Alive() bool { return s.alive }

// Down stops the server as the kind of fault requires, and verifies the cause of its end.
func (s *server) Down(ctx context.Context, kind experiment.FaultKind) (err error) {
	ctx, cancel := context.WithTimeout(ctx, engineLimit)
	defer cancel()
	switch kind {
	case experiment.Kill, experiment.KillWiped:
		_, err = s.fleet.engine.ContainerKill(ctx, s.ID, client.ContainerKillOptions{Signal: "KILL"})
	case experiment.Shutdown, experiment.ShutdownWiped:
		err = s.Stop(ctx, nil)
	case experiment.KillByMemory:
		err = s.exhaustMemory(ctx)
	case experiment.FullDisk:
		err = s.fillDisk(ctx)
	default:
		err = fmt.Errorf("%w: %s", experiment.ErrUnsupported, kind)
	}
	if err != nil {
		return err
	}
	return s.waitGone(ctx, kind)
}

// waitGone waits until the container has stopped, and checks how it ended.
func (s *server) waitGone(ctx context.Context, kind experiment.FaultKind) error {
	var state *container.State
	err := wait.Until(ctx, engineLimit, func(ctx context.Context) (err error) {
		if state, err = s.State(ctx); err == nil && state.Running {
			err = fmt.Errorf("the container still runs after %s", kind)
		}
		return err
	})
	if err != nil {
		return err
	}
	s.alive = false
	const killed = 128 + 9
	switch {
	case kind == experiment.KillByMemory && !state.OOMKilled:
		return fmt.Errorf("the container was not killed for its memory use, but ended with %d: %s", state.ExitCode, s.lastLogs())
	case (kind == experiment.Kill || kind == experiment.KillWiped) && state.ExitCode != killed:
		return fmt.Errorf("the container was killed, but ended with %d", state.ExitCode)
	case (kind == experiment.Shutdown || kind == experiment.ShutdownWiped) && state.ExitCode != 0:
		return fmt.Errorf("the container was told to stop, but ended with %d: %s", state.ExitCode, s.lastLogs())
	}
	return nil
}

// Up restarts the server. It first deletes its data if forget is set, and makes room on its disk if that was full.
func (s *server) Up(ctx context.Context, forget bool) error {
	if forget {
		s.memory++
		if err := s.configure(); err != nil {
			return err
		}
	}
	if s.full {
		if err := s.writeBallast(ctx, 0); err != nil {
			return err
		}
		s.full = false
	}
	if _, err := s.fleet.engine.ContainerStart(ctx, s.ID, client.ContainerStartOptions{}); err != nil {
		return err
	}
	return s.ready(ctx)
}

// Pause freezes the container. The kernel still accepts data for the server, which handles it after Resume. If the
// engine fails to freeze the container, Pause tries again: on a busy machine, the engine gives up before all threads
// are frozen, and lets them continue.
func (s *server) Pause(ctx context.Context) error {
	if err := wait.Until(ctx, engineLimit, func(ctx context.Context) error {
		_, err := s.fleet.engine.ContainerPause(ctx, s.ID, client.ContainerPauseOptions{})
		return err
	}); err != nil {
		return err
	}
	found, err := s.fleet.engine.ContainerInspect(ctx, s.ID, client.ContainerInspectOptions{})
	if err == nil && !found.Container.State.Paused {
		err = errors.New("the container was paused, but still runs")
	}
	return err
}

// Resume lets a paused container continue.
func (s *server) Resume(ctx context.Context) error {
	_, err := s.fleet.engine.ContainerUnpause(ctx, s.ID, client.ContainerUnpauseOptions{})
	return err
}

// Inject implements [servers.Server].
func (s *server) Inject(ctx context.Context, f experiment.Fault) (endFault func() error, err error) {
	if f.Kind == experiment.Disconnect {
		return s.disconnect(ctx)
	}
	return servers.TurnClock(ctx, s, s.clock, f)
}

// disconnect removes the container from its network, and verifies that the server does not respond any more.
func (s *server) disconnect(ctx context.Context) (endFault func() error, err error) {
	_, err = s.fleet.engine.NetworkDisconnect(ctx, s.fleet.run, client.NetworkDisconnectOptions{Container: s.ID})
	if err != nil {
		return nil, err
	}
	endFault = func() error {
		ctx := context.WithoutCancel(ctx)
		_, err := s.fleet.engine.NetworkConnect(ctx, s.fleet.run, client.NetworkConnectOptions{Container: s.ID})
		if err != nil {
			return err
		}
		return s.ready(ctx)
	}
	brief, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if s.ping(brief) == nil {
		return nil, errors.Join(errors.New("the container was disconnected, but still responds"), endFault())
	}
	return endFault, nil
}

// exhaustMemory makes the server create a value that is larger than its memory limit. Sending a large value would not
// work: the kernel drops messages to a container at its limit, and does not kill it.
func (s *server) exhaustMemory(ctx context.Context) error {
	c := redis.NewClient(&redis.Options{Addr: s.addr, MaxRetries: -1, ContextTimeoutEnabled: true, ReadTimeout: -1})
	defer func() { _ = c.Close() }() // the server will be killed
	const size = 2 * memoryLimit     // below the maximum size of a value
	if c.SetRange(ctx, "redlock:chaos", size, "x").Err() == nil {
		return errors.New("the server exceeded its memory limit, but still runs")
	}
	return nil // waitGone checks whether and why the server has ended
}

// fillDisk fills the server's disk, and then writes to the server. The server cannot store the change, so it exits.
func (s *server) fillDisk(ctx context.Context) error {
	s.full = true
	if err := s.writeBallast(ctx, 2*diskSize); err == nil {
		return errors.New("the disk is not full after writing twice its size")
	}
	c := redis.NewClient(&redis.Options{Addr: s.addr, MaxRetries: -1, ContextTimeoutEnabled: true})
	defer func() { _ = c.Close() }() // the server will exit
	large := bytes.Repeat([]byte("x"), 1<<20)
	return wait.Until(ctx, engineLimit, func(ctx context.Context) error {
		if c.Set(ctx, "redlock:chaos", large, time.Millisecond).Err() == nil {
			return errors.New("the disk is full, but the server still accepts writes")
		}
		return nil
	})
}

// writeBallast replaces the ballast file on the server's disk by one of the given size. If the file does not fit,
// writeBallast fills the disk and returns an error.
func (s *server) writeBallast(ctx context.Context, size int64) error {
	var header bytes.Buffer
	if err := tar.NewWriter(&header).WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: "ballast", Mode: 0o644, Size: size}); err != nil {
		return err
	}
	const end = 1024 // zeros end an archive, too
	return s.extractToDisk(ctx, io.MultiReader(&header, io.LimitReader(zeros{}, size+end)))
}

// extractToDisk extracts a tar archive to the server's disk. It uses the keeper container, which has all disks.
func (s *server) extractToDisk(ctx context.Context, archive io.Reader) error {
	_, err := s.fleet.engine.CopyToContainer(ctx, s.fleet.keeper, client.CopyToContainerOptions{DestinationPath: "/keep/" + s.name, Content: archive})
	return err
}

// zeros is an endless file.
type zeros struct{}

// Read implements [io.Reader].
func (zeros) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

// lastLogs returns the last lines of the server's log.
func (s *server) lastLogs() string {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	logs, err := s.fleet.engine.ContainerLogs(ctx, s.ID, client.ContainerLogsOptions{ShowStdout: true, ShowStderr: true, Tail: "20"})
	if err != nil {
		return err.Error()
	}
	defer func() { _ = logs.Close() }() // read as far as possible
	text, _ := io.ReadAll(logs)
	return string(text)
}

// Close removes the container.
func (s *server) Close() error {
	s.alive = false
	return errors.Join(s.clock.Close(), s.Terminate(context.Background(), testcontainers.StopTimeout(0)))
}

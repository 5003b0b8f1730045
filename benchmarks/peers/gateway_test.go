package peers

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/gateway"
)

// These tests use the lock libraries unmodified, with the address of a gateway instead of that of a Redis server.

// A runningGateway is a gateway together with the Locker and the data client that it uses.
type runningGateway struct {
	locker  *redlock.Locker
	data    *redis.Client
	gateway *gateway.Gateway
	served  chan error
}

// A sharedListener stays open while one gateway replaces another, so that no other program can take the port in between.
type sharedListener struct{ *net.TCPListener }

func newSharedListener() (sharedListener, error) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	return sharedListener{l}, err
}

// client returns the options of a client of database 1.
func (d sharedListener) client() *redis.Options {
	return &redis.Options{Addr: d.Addr().String(), DB: 1}
}

// Close interrupts Accept, but keeps the port open.
func (d sharedListener) Close() error { return d.SetDeadline(time.Unix(1, 0)) }

// serveGateway starts a gateway that accepts connections from d.
func serveGateway(d sharedListener, servers []*redis.Options, opts ...redlock.Option) (*runningGateway, error) {
	locker, err := redlock.New(servers, opts...)
	if err != nil {
		return nil, err
	}
	s := &runningGateway{locker: locker, data: redis.NewClient(&redis.Options{Addr: "127.0.0.1:0"}), served: make(chan error, 1)} // locks never use the data client
	if s.gateway, err = gateway.New(locker, s.data); err != nil {
		return nil, errors.Join(err, locker.Close())
	}
	if err := d.SetDeadline(time.Time{}); err != nil {
		return nil, errors.Join(err, s.gateway.Close(), locker.Close())
	}
	go func() { s.served <- s.gateway.Serve(d) }()
	return s, nil
}

// Close stops the gateway immediately, as if it had been killed: its locks remain on the servers.
func (s *runningGateway) Close() error {
	err := errors.Join(s.gateway.Close(), s.locker.Close(), s.data.Close())
	if served := <-s.served; !errors.Is(served, gateway.ErrClosed) {
		return errors.Join(err, served)
	}
	return err
}

// newGateway starts a gateway on three new servers.
func newGateway(t *testing.T) *redis.Options {
	t.Helper()
	return gatewayOn(t, quorumtest.LockNodes(t, 3))
}

func gatewayOn(t *testing.T, nodes []*redisserver.Server) *redis.Options {
	t.Helper()
	var servers []*redis.Options
	for _, server := range nodes {
		servers = append(servers, &redis.Options{Addr: server.Addr()})
	}
	d, err := newSharedListener()
	testkit.Must(t, err)
	s, err := serveGateway(d, servers, redlock.WithMaxTTL(10*time.Minute))
	testkit.Must(t, err)
	t.Cleanup(func() {
		s.Close()
		d.TCPListener.Close()
	})
	return d.client()
}

// The gateway must accept every Lua script in the pinned versions of redsync and redislock. If this fails after a library
// update, the error contains the script's fingerprint. Read what the script does, and add it to the gateway's table.
func TestGateway_AcceptsEveryScriptOfRedsyncAndRedislock(t *testing.T) {
	client := redis.NewClient(newGateway(t))
	defer client.Close()
	for module, scripts := range map[string]func(t *testing.T, folder string) map[string]string{
		"github.com/go-redsync/redsync/v4": scriptsInGo, "github.com/bsm/redislock": scriptsInFiles,
	} {
		out, err := exec.CommandContext(t.Context(), "go", "list", "-m", "-f", "{{.Dir}}", module).Output()
		testkit.Must(t, err)
		found := scripts(t, strings.TrimSpace(string(out)))
		if len(found) < 3 {
			t.Errorf("%s: found %d scripts, want at least 3", module, len(found))
		}
		for name, text := range found {
			if err := client.ScriptLoad(t.Context(), text).Err(); err != nil {
				t.Errorf("%s, %s: SCRIPT LOAD = %v, want the gateway to accept the script", module, name, err)
			}
		}
	}
}

// scriptsInFiles returns the Lua files of a module.
func scriptsInFiles(t *testing.T, folder string) map[string]string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(folder, "*.lua"))
	testkit.Must(t, err)
	found := make(map[string]string)
	for _, file := range files {
		text, err := os.ReadFile(file)
		testkit.Must(t, err)
		found[filepath.Base(file)] = string(text)
	}
	return found
}

// scriptsInGo returns the string literals that contain "redis.call" in a module's Go files.
func scriptsInGo(t *testing.T, folder string) map[string]string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(folder, "*.go"))
	testkit.Must(t, err)
	found := make(map[string]string)
	for _, path := range files {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
		testkit.Must(t, err)
		ast.Inspect(file, func(n ast.Node) bool {
			if text, is := n.(*ast.BasicLit); is && text.Kind == token.STRING && strings.Contains(text.Value, "redis.call") {
				value, err := strconv.Unquote(text.Value)
				if err != nil {
					t.Error(err)
				}
				found[fmt.Sprintf("%s, byte %d", filepath.Base(path), text.Pos())] = value
			}
			return true
		})
	}
	return found
}

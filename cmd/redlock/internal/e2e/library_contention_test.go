//go:build unix

package e2e

import (
	"bufio"
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/testenv"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// libraryClients is the folder of the programs that use lock libraries. Its README.md lists the variables that this test reads.
const libraryClients = "testdata/libraries/clients/"

// A lockClient performs the step "acquire", "extend" or "release" on one lock. It returns "true" if the step succeeded.
type lockClient func(step string) string

// A library describes how to test one of the lock libraries that docs/reference/lock-libraries.md lists as supported.
type library struct {
	// variable names an environment variable that lists the paths of installed copies of the library. Each copy is tested.
	variable string
	// variants lists the versions or configurations that are always tested, even if that environment variable is not set.
	variants []string
	// program is the file in libraryClients that uses the library. command returns the command line that runs it.
	program string
	command func(t *testing.T, program, variant string) []string
	// send replaces program for a library that the test cannot run. It imitates the library's Redis commands.
	send func(t *testing.T, s *sender, checkout string) lockClient
}

var libraries = map[string]library{
	"redis-py":                {variants: []string{"plain"}, program: "redis_py.py", command: withPython("redis")},
	"django-redis":            {variants: []string{"django"}, program: "redis_py.py", command: withPython("django_redis")},
	"Laravel":                 {variable: "LARAVEL", variants: []string{"plain", "igbinary"}, program: "laravel.php", command: withPHP("Illuminate/Redis")},
	"Symfony Lock":            {variants: []string{"plain"}, program: "symfony.php", command: withPHP("Symfony/Component/Lock")},
	"redsync":                 {variants: []string{"redsync"}, program: "locks.go", command: withGo},
	"redislock":               {variants: []string{"v0.9.4", "v0.10.0"}, program: "locks.go", command: withGo},
	"node-redlock":            {variable: "NODE_REDLOCK", program: "node.js", command: withInterpreter("node")},
	"@sesamecare-oss/redlock": {variable: "SESAMECARE_REDLOCK", program: "node.js", command: withInterpreter("node")},
	"redis-semaphore":         {variable: "REDIS_SEMAPHORE", program: "node.js", command: withInterpreter("node")},
	"redlock":                 {variable: "RUBY_REDLOCK", program: "redlock.rb", command: withInterpreter("ruby")},
	"ShedLock":                {variable: "SHEDLOCK", program: "ShedLock.java", command: withJava},
	"Spring Integration":      {variable: "SPRING_INTEGRATION", send: sendSpring},
	"StackExchange.Redis":     {variants: []string{"plain"}, send: sendStackExchange},
	"DistributedLock.Redis":   {variable: "DISTRIBUTED_LOCK", send: sendDistributedLock},
	"RedLock.net":             {variable: "REDLOCK_NET", send: sendRedLockNet},
	"rslock":                  {variable: "RSLOCK", send: sendRslock},
}

// A libraryRow holds what the table in docs/reference/lock-libraries.md says about a library.
type libraryRow struct {
	// settings are the code spans in the Settings column.
	settings []string
	// tested is "run" if the test runs the library itself, and "sent" if the test only sends the library's Redis commands.
	tested string
	inCI   bool
}

// libraryRows parses the table of supported libraries in docs/reference/lock-libraries.md. It returns the rows by library name, and
// the flags with which, according to that page, the gateway must run.
func libraryRows(t *testing.T) (rows map[string]libraryRow, flags []string) {
	t.Helper()
	page := string(must(os.ReadFile(filepath.Join(root, librariesPage))))
	rows = make(map[string]libraryRow)
	for _, cells := range regexp.MustCompile(`(?m)^\| (.+?) \(.+?\) \|.+?\|(.+?)\|.+?\| (run|sent)\b.*\| (yes|no) \|$`).FindAllStringSubmatch(page, -1) {
		row := libraryRow{tested: cells[3], inCI: cells[4] == "yes"}
		for _, span := range regexp.MustCompile("`(.+?)`").FindAllStringSubmatch(cells[2], -1) {
			row.settings = append(row.settings, span[1])
		}
		rows[cells[1]] = row
	}
	found := regexp.MustCompile("for a gateway that runs with `(.+?)`").FindStringSubmatch(page)
	if found == nil {
		t.Fatalf("%s does not say which flags its table is for", librariesPage)
	}
	return rows, strings.Fields(found[1])
}

// The table in docs/reference/lock-libraries.md lists exactly the libraries that are tested, and each test program contains the
// documented settings verbatim.
func TestLibraryTable_MatchesTestedLibraries(t *testing.T) {
	rows, _ := libraryRows(t)
	if listed, tested := slices.Sorted(maps.Keys(rows)), slices.Sorted(maps.Keys(libraries)); !slices.Equal(listed, tested) {
		t.Fatalf("the page lists %q, but the tests know %q", listed, tested)
	}
	for name, l := range libraries {
		if (rows[name].tested == "sent") != (l.send != nil) {
			t.Errorf("%s: the page says %q, which is not how the library is tested", name, rows[name].tested)
		}
		if inCI := len(l.variants) > 0; rows[name].inCI != inCI { // CI sets no library's environment variable, so it runs only the variants
			t.Errorf("%s: the page says that CI runs it: %v, want %v", name, rows[name].inCI, inCI)
		}
		if l.program == "" {
			continue
		}
		source := string(must(os.ReadFile(libraryClients + l.program)))
		for _, setting := range rows[name].settings {
			if !strings.Contains(source, setting) {
				t.Errorf("%s: %s lacks the setting %s", name, l.program, setting)
			}
		}
	}
}

// Two clients of each library acquire, extend and release one lock while a node restarts without its data.
func TestLockLibraries_KeepMutualExclusionDuringNodeRestart(t *testing.T) {
	t.Parallel()
	rows, flags := libraryRows(t)
	for name, l := range libraries {
		variants := slices.Concat(l.variants, filepath.SplitList(os.Getenv(l.variable)))
		if len(variants) == 0 {
			t.Run(name, func(t *testing.T) { testenv.Skipf(t, "%s does not say where the library is", l.variable) })
		}
		for _, variant := range variants {
			t.Run(name+"/"+filepath.Base(variant), func(t *testing.T) {
				t.Parallel()
				nodes := quorumtest.Fleet(t, 3)
				environ := []string{"REDLOCK_NODES=" + strings.Join(addresses(nodes), ",")}
				start(t, environ, append([]string{"bootstrap"}, flags...)...).ends(0)
				address := startGateway(t, environ, append([]string{"--data", quorumtest.RedisServer(t).Addr()}, flags...)...).ready.Listen
				connect := l.connector(t, rows[name], variant)
				if l.send != nil {
					compareWithRedis(t, connect, address)
				}
				first, second := connect(address), connect(address)
				c := startContention(t, first, second)
				c.awaitTurns("with three nodes")
				testkit.Must(t, nodes[0].Kill())
				c.awaitTurns("while a node is down")
				testkit.Must(t, nodes[0].Restart(t.Context()))
				c.awaitTurns("while a node is in quarantine")
			})
		}
	}
}

// connector returns a function that connects a new client of the library to database 1 of a server.
func (l library) connector(t *testing.T, row libraryRow, variant string) func(address string) lockClient {
	t.Helper()
	if l.send != nil {
		return func(address string) lockClient { return l.send(t, newSender(t, address, row.settings), variant) }
	}
	command := l.command(t, libraryClients+l.program, variant)
	return func(address string) lockClient {
		return startClient(t, slices.Concat(command, []string{"redis://" + address + "/1", variant}))
	}
}

// startClient starts one of the programs in libraryClients.
func startClient(t *testing.T, command []string) lockClient {
	t.Helper()
	program := exec.CommandContext(t.Context(), command[0], command[1:]...)
	program.Stderr = os.Stderr
	in, out := must(program.StdinPipe()), bufio.NewReader(must(program.StdoutPipe()))
	testkit.Must(t, program.Start())
	t.Cleanup(func() { _ = program.Wait() }) // canceling the test's context kills the program
	return func(step string) string {
		_, _ = fmt.Fprintln(in, step) // if the program has exited, the read fails too
		line, err := out.ReadString('\n')
		if err != nil && t.Context().Err() == nil {
			t.Errorf("%q exited at %s: %s", command, step, line)
		}
		return strings.TrimSpace(line)
	}
}

// A contention is a set of clients that take turns with one lock until the test ends.
type contention struct {
	*testing.T
	// holder is the index of the client that acquired the lock last.
	holder atomic.Int64
	// turns counts, for each client, how often all three steps have succeeded. failure is the last reply other than "true".
	turns   []atomic.Int64
	failure atomic.Value
}

func startContention(t *testing.T, clients ...lockClient) *contention {
	t.Helper()
	c := &contention{T: t, turns: make([]atomic.Int64, len(clients))}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for i, client := range clients {
		running.Go(func() {
			for t.Context().Err() == nil && !t.Failed() {
				c.takeTurn(int64(i), client)
				time.Sleep(10 * time.Millisecond) // lets the other client acquire the lock
			}
		})
	}
	return c
}

// takeTurn tries to acquire, extend and release the lock. Any step may fail while a node restarts.
func (c *contention) takeTurn(me int64, client lockClient) {
	succeeds := func(step string) bool {
		reply := client(step)
		if reply != "true" {
			c.failure.Store(step + ": " + reply)
		}
		return reply == "true"
	}
	work := func() {
		time.Sleep(15 * time.Millisecond) // long enough for the other client to try
		if holder := c.holder.Load(); holder != me {
			c.Errorf("client %d acquired the lock while client %d held it", holder, me)
		}
	}
	if !succeeds("acquire") {
		return
	}
	c.holder.Store(me)
	work()
	extended := succeeds("extend")
	if extended {
		work()
	}
	if succeeds("release") && extended {
		c.turns[me].Add(1)
	}
}

// awaitTurns waits until each client has acquired, extended and released the lock three more times. If releases had no effect,
// each acquisition would wait for a 20 s expiry, and awaitTurns would time out.
func (c *contention) awaitTurns(when string) {
	c.Helper()
	ctx, cancel := context.WithTimeout(c.Context(), 90*time.Second)
	defer cancel()
	goals := make([]int64, len(c.turns))
	for i := range goals {
		goals[i] = c.turns[i].Load() + 3
	}
	for i, goal := range goals {
		for c.turns[i].Load() < goal {
			if ctx.Err() != nil || c.Failed() {
				c.Fatalf("%s, client %d completes no turns; the last failure was %v", when, i, c.failure.Load())
			}
			time.Sleep(5 * time.Millisecond)
		}
	}
}

// needs runs a command that checks or builds a prerequisite. If the command fails, needs skips the test, or fails the test
// in CI.
func needs(t *testing.T, remedy string, command ...string) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), command[0], command[1:]...).CombinedOutput()
	if err == nil {
		return
	}
	testkit.SkipOutsideCI(t, "this test needs %q (%s): %v\n%s", command, remedy, err, out)
}

const ensureClients = "as root on Debian, scripts/ensure clients installs it"

func withPython(module string) func(t *testing.T, program, variant string) []string {
	return func(t *testing.T, program, _ string) []string {
		t.Helper()
		binary := python(t)
		needs(t, ensureClients, binary, "-c", "import "+module)
		return []string{binary, program}
	}
}

func withPHP(component string) func(t *testing.T, program, variant string) []string {
	return func(t *testing.T, program, _ string) []string {
		t.Helper()
		needs(t, ensureClients, "php", "-r", "new Redis; require '"+component+"/autoload.php';")
		return []string{"php", program}
	}
}

func withInterpreter(binary string) func(t *testing.T, program, variant string) []string {
	return func(_ *testing.T, program, _ string) []string { return []string{binary, program} }
}

func withJava(_ *testing.T, program, jars string) []string {
	return []string{"java", "-XX:TieredStopAtLevel=1", "-cp", filepath.Join(jars, "*"), program}
}

// withGo builds the program with the dependencies of benchmarks/peers. A variant such as v0.9.4 selects that version of
// redislock.
func withGo(t *testing.T, program, variant string) []string {
	t.Helper()
	folder, peers := t.TempDir(), must(filepath.Abs(filepath.Join(root, "benchmarks", "peers")))
	for _, name := range []string{"go.mod", "go.sum"} {
		testkit.Must(t, os.WriteFile(filepath.Join(folder, name), must(os.ReadFile(filepath.Join(peers, name))), 0o600))
	}
	modfile, binary := "-modfile="+filepath.Join(folder, "go.mod"), filepath.Join(folder, "locks")
	inPeers := func(args ...string) {
		t.Helper()
		needs(t, "it downloads Go modules", append([]string{"env", "GOWORK=off", "go", "-C", peers}, args...)...)
	}
	if strings.HasPrefix(variant, "v") {
		inPeers("mod", "edit", modfile, "-replace=github.com/bsm/redislock=github.com/bsm/redislock@"+variant)
	}
	inPeers("build", modfile, "-mod=mod", "-o", binary, must(filepath.Abs(program)))
	return []string{binary}
}

// The gateway must recognize the release script of the workers in examples/anylock. Otherwise each acquisition would wait for
// a 20 s expiry, and the test would time out.
func TestAnylockExample_WorkersCanReleaseLocksThroughGateway(t *testing.T) {
	t.Parallel()
	quorumtest.RedisServer(t) // skips the test if redis-server is not installed
	for file, interpreter := range map[string]string{"worker.py": python(t), "worker.sh": "bash"} {
		t.Run(file, func(t *testing.T) {
			g := startGateway(t, nil, "--memory", "--max-ttl=30s")
			ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
			defer cancel()
			worker := exec.CommandContext(ctx, interpreter, filepath.Join(root, "examples", "anylock", file))
			worker.Env = append(os.Environ(), "REDIS_URL=redis://"+g.ready.Listen+"/1", "CHAOS_LOCKS=job", "CHAOS_TTL_MS=20000")
			events := bufio.NewScanner(must(worker.StdoutPipe()))
			testkit.Must(t, worker.Start())
			const want = 6
			grants := 0
			for grants < want && events.Scan() {
				grants += strings.Count(events.Text(), "granted")
			}
			cancel()
			if err := worker.Wait(); grants < want {
				t.Errorf("the worker got the lock %d times, want %d: %v", grants, want, err)
			}
		})
	}
}

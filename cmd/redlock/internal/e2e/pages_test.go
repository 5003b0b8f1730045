//go:build unix

package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/serve"
	"github.com/quorumlock/quorumlock/internal/doctest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

const gatewayPage = "docs/gateway.md"

// pages returns the README and the pages of the manual, as paths from the root.
func pages(t *testing.T) []string {
	t.Helper()
	list := []string{"README.md", "CONTRIBUTING.md", "chaos/fault-testing.md", "chaos/histories.md", "redlock/atomic/README.md"}
	for _, pattern := range []string{"docs/*.md", "docs/*/*.md"} {
		found, err := fs.Glob(os.DirFS(root), pattern)
		if err != nil || len(found) == 0 {
			t.Fatalf("no page matches %s: %v", pattern, err)
		}
		list = append(list, found...)
	}
	return list
}

// codeBlocks returns the code blocks of a page in one language.
func codeBlocks(t *testing.T, page, language string) []string {
	t.Helper()
	return doctest.Blocks(doctest.Read(t, filepath.Join(root, page)), language)
}

// TestCommandsInDocs runs the shell blocks of all pages, and compares what they print with the output that the pages show.
// Wrappers in testdata/pages replace go, make, redis-server and redlock, so that the commands end quickly.
func TestCommandsInDocs(t *testing.T) {
	t.Parallel()
	for _, page := range pages(t) {
		list := doctest.Steps(t, filepath.Join(root, page))
		if len(list) == 0 || page == gatewayPage || topologyGuides[page] != nil { // these pages have tests of their own
			continue
		}
		t.Run(strings.ReplaceAll(strings.TrimPrefix(page, "docs/"), "/", "-"), func(t *testing.T) {
			t.Parallel()
			r := newReader(t, page)
			for _, s := range list {
				if strings.Contains(s.Script, "redlock-chaos") { // the tests of redlock-chaos run these blocks
					continue
				}
				s.Output = r.here.Replace(s.Output)
				s.Check(t, r.runs(t, s.Script))
			}
		})
	}
}

// The URLs in these guides are outside shell blocks, so no test runs them.
func TestPages_ShowValidURLs(t *testing.T) {
	url := regexp.MustCompile("rediss?(\\+\\w+)?://[^\\s`\"',$]+")
	shell := regexp.MustCompile("(?s)```sh\n.*?```")
	for _, page := range []string{"docs/replicas.md", "docs/topologies.md", "docs/migrate.md"} {
		text, err := os.ReadFile(filepath.Join(root, page))
		testkit.Must(t, err)
		urls := url.FindAllString(shell.ReplaceAllString(string(text), ""), -1)
		if len(urls) == 0 {
			t.Errorf("%s has no URL", page)
		}
		for _, u := range urls {
			if _, err := redisnode.ParseEndpoint(u); err != nil {
				t.Errorf("%s shows %s: %v", page, u, err)
			}
		}
	}
}

// A reader runs the commands of a page on test servers, whose addresses replace those on the page. As after
// docs/getting-started.md, REDLOCK_NODES lists three lock servers and REDIS_ADDR names a server for data.
type reader struct {
	here    *strings.Replacer
	environ []string
}

// inUse says how many of the six servers are already initialized when a page begins. It lists the pages that bootstrap
// servers themselves; for the other pages, all six are initialized.
var inUse = map[string]int{
	"docs/getting-started.md":      0,
	"docs/migrate.md":              4,
	"docs/changing-topology.md":    3,
	"docs/reference/quarantine.md": 0,
	gatewayPage:                    0,
	librariesGuide:                 4,
}

func newReader(t *testing.T, page string) reader {
	t.Helper()
	const all = 6
	used, some := inUse[page]
	if !some {
		used = all
	}
	servers := append(quorumtest.LockNodes(t, used), quorumtest.Fleet(t, all-used)...)
	pairs := []string{"/path/to/quorumlock", must(filepath.Abs(root))}
	for i, s := range servers {
		pairs = append(pairs, fmt.Sprintf("10.0.0.%d:6379", i+1), s.Addr(), fmt.Sprintf("127.0.0.1:%d", 7001+i), s.Addr())
	}
	return reader{
		here: strings.NewReplacer(pairs...),
		environ: append(wrappedEnviron(),
			"REDLOCK_NODES="+servers[0].Addr()+","+servers[1].Addr()+","+servers[2].Addr(),
			"REDIS_ADDR="+quorumtest.RedisServer(t).Addr(),
		),
	}
}

// wrappedEnviron returns an environment in which commands use the wrappers in testdata/pages.
func wrappedEnviron() []string {
	wrappers := must(filepath.Abs(filepath.Join("testdata", "pages")))
	return append(os.Environ(), "REDLOCK_BINARY="+commandPath(), "PATH="+wrappers+string(filepath.ListSeparator)+os.Getenv("PATH"))
}

// gitServer is the repository on a git server, as the pages write it.
const gitServer = "https://git.example.com/quorumlock"

// runs runs a shell block, and returns what it printed. A block that installs the library runs in a new module, and every other
// block in the root folder.
func (r reader) runs(t *testing.T, block string) string {
	t.Helper()
	folder := root
	switch {
	case strings.Contains(block, gitServer):
		folder, block = newProgram(t), strings.ReplaceAll(block, gitServer, "file://"+published(t))
		r.environ = append(r.environ, isolatedEnviron(t)...)
		defer r.runsIn(t, folder, "go list -deps . >modules") // fails if anything is missing
	case strings.HasPrefix(block, "go mod "):
		folder = newProgram(t)
	}
	return r.runsIn(t, folder, block)
}

// published returns the path of a bare repository whose branch main is the current commit.
func published(t *testing.T) string {
	t.Helper()
	repository := t.TempDir()
	for _, args := range [][]string{
		{"clone", "--quiet", "--bare", root, repository}, {"-C", repository, "update-ref", "refs/heads/main", "HEAD"},
	} {
		if out, err := exec.CommandContext(t.Context(), "git", args...).CombinedOutput(); err != nil {
			t.Fatalf("git %q: %v\n%s", args, err, out)
		}
	}
	return repository
}

// isolatedEnviron returns an environment in which commands change neither this machine's git settings nor its module cache.
// Dependencies are copied from that cache.
func isolatedEnviron(t *testing.T) []string {
	t.Helper()
	modules, err := exec.CommandContext(t.Context(), "go", "env", "GOMODCACHE").Output()
	testkit.Must(t, err)
	folder := t.TempDir()
	return []string{
		"GIT_CONFIG_GLOBAL=" + filepath.Join(folder, "gitconfig"), "GOMODCACHE=" + filepath.Join(folder, "modules"),
		"GOPROXY=file://" + strings.TrimSpace(string(modules)) + "/cache/download", "GOSUMDB=off", "GOFLAGS=-modcacherw",
	}
}

// runsIn runs a block in a folder, and returns its standard output and standard error.
func (r reader) runsIn(t *testing.T, folder, block string) string {
	t.Helper()
	shell := exec.CommandContext(t.Context(), "sh", "-eu", "-c", r.here.Replace(block))
	shell.Dir, shell.Env = folder, r.environ
	return doctest.Run(t, shell, 0)
}

// newProgram returns the folder of a new module with the quick start program.
func newProgram(t *testing.T) string {
	t.Helper()
	source, err := os.ReadFile(filepath.Join(root, "examples", "quickstart", "main.go"))
	testkit.Must(t, err)
	folder := t.TempDir()
	for name, text := range map[string]string{"main.go": string(source), "go.mod": "module example.com/program\n\ngo 1.26.0\n"} {
		testkit.Must(t, os.WriteFile(filepath.Join(folder, name), []byte(text), 0o600))
	}
	return folder
}

func TestGatewayPage_CommandsWork(t *testing.T) {
	t.Parallel()
	quorumtest.RedisServer(t) // skips the test if redis-server is not installed
	steps := doctest.Steps(t, filepath.Join(root, gatewayPage))
	if len(steps) != 3 || steps[0].Script != "go run ./cmd/redlock serve --memory\n" || steps[1].Kind == "" {
		t.Fatalf("the shell blocks are %q, want three: the first starts a gateway with --memory, and the second shows its output", steps)
	}
	// The reader's shell may still have the variables that earlier pages export.
	g := startGateway(t, append(newFleet(t).environ, "REDLOCK_DATA="+quorumtest.RedisServer(t).Addr()), "--memory")
	if g.ready.Mode != serve.ModeMemory {
		t.Fatalf("the gateway uses the servers of an earlier page: %+v", g.ready)
	}
	c := openTerminal(t, g.ready.Listen)
	var replies []string
	for line := range strings.Lines(steps[1].Script) {
		command, ok := strings.CutPrefix(strings.TrimSpace(line), "redis-cli -p 6380 ")
		if !ok {
			t.Errorf("%q is not a redis-cli command", line)
			continue
		}
		c.send(command)
		replies = append(replies, c.answer()...)
	}
	steps[1].Check(t, strings.Join(replies, "\n")+"\n")
	checkProductionCommands(t, steps[2].Script)
}

// checkProductionCommands runs the commands for production, with the nodes and addresses of the test, and uses the gateway as the
// user that they create.
func checkProductionCommands(t *testing.T, block string) {
	t.Helper()
	before, command, found := strings.Cut(block, "redlock serve ")
	if !found {
		t.Fatalf("the block %q does not run redlock serve", block)
	}
	testkit.NeedProgram(t, "openssl")
	r, data, folder := newReader(t, gatewayPage), quorumtest.RedisServer(t), t.TempDir()
	before = strings.ReplaceAll(strings.ReplaceAll(before, "10.0.0.8", "127.0.0.1"), "payments-prod:PASSWORD@", "") // these servers have no users
	r.runsIn(t, folder, before)
	file := func(name string) string { return filepath.Join(folder, name) }
	here := strings.NewReplacer(
		"10.0.0.9:6379", data.Addr(), "0.0.0.0:6380", "0.0.0.0:0", "127.0.0.1:6381", "127.0.0.1:0", "\\\n", "",
		"users users", "users "+file("users"), "cert.pem", file("cert.pem"), "key.pem", file("key.pem"),
	)
	var environ []string
	for _, export := range regexp.MustCompile("(?m)^export (.*)$").FindAllStringSubmatch(before, -1) {
		environ = append(environ, r.here.Replace(here.Replace(export[1])))
	}
	g := startGateway(t, environ, strings.Fields(here.Replace(command))...)
	if g.ready.Mode != serve.ModeNodes || g.ready.HTTP == "" {
		t.Errorf("the gateway reported %+v, want the given nodes and an HTTP address", g.ready)
	}
	g.ready.Listen = "127.0.0.1:" + port(g.ready.Listen)
	authorities := x509.NewCertPool()
	if !authorities.AppendCertsFromPEM(must(os.ReadFile(file("cert.pem")))) {
		t.Error("cert.pem holds no certificate")
	}
	c := g.client(t, redis.Options{
		Username: "app", Password: strings.TrimSpace(string(must(os.ReadFile(file("secret"))))),
		TLSConfig: &tls.Config{RootCAs: authorities, MinVersion: tls.VersionTLS12}, ReadTimeout: time.Minute,
	})
	wantSays(t, c, "LOCK.ACQUIRE job one 20000", "1")
	wantSays(t, c, "XGROUP CREATE tasks workers 0 MKSTREAM", "OK")
	wantSays(t, c, "XLEN tasks", "0")
	for _, command := range []string{"INFO", "MODULE LIST", "COMMAND COUNT"} {
		if got := says(c, command); strings.HasPrefix(got, "NOPERM") {
			t.Errorf("%s: %s", command, got)
		}
	}
}

// The program runs once while the lock is free, and once while it is held.
func TestGatewayPage_PythonProgramWorks(t *testing.T) {
	t.Parallel()
	quorumtest.RedisServer(t) // skips the test if redis-server is not installed
	g := startGateway(t, nil)
	wantOutput := func(arguments, want string) {
		t.Helper()
		if out, _ := pythonOnPage(t, g, arguments, `print("working")`).CombinedOutput(); !strings.HasSuffix("\n"+string(out), "\n"+want) {
			t.Errorf("the program printed %q, want it to end with %q", out, want)
		}
	}
	wantOutput("", "working\n")
	wantSays(t, g.client(t, redis.Options{}), "LOCK.ACQUIRE daily_job other 60000", "1") // succeeds only if the program has released the lock
	wantOutput(", wait=0", "TimeoutError: another process has the lock\n")
}

// pythonOnPage returns the Python program on the gateway's page, with extra arguments for its lock, and with work as its
// critical section.
func pythonOnPage(t *testing.T, g *gatewayProcess, arguments, work string) *exec.Cmd {
	t.Helper()
	blocks := codeBlocks(t, gatewayPage, "python")
	if len(blocks) != 1 {
		t.Fatalf("the Python blocks are %q, want one", blocks)
	}
	program := strings.NewReplacer("localhost:6380", g.ready.Listen, `"):`, `"`+arguments+`):`, `print("working")`, work).Replace(blocks[0])
	run := exec.CommandContext(t.Context(), python(t), "-B", "-c", program) // -B leaves no compiled file behind
	run.Dir = filepath.Join(root, "examples", "serve")                      // has the module that readers copy
	return run
}

// startWith runs redlock with the given standard input, and returns its output and exit code.
func startWith(t *testing.T, input string, args ...string) (stdout, stderr string, code int) {
	t.Helper()
	p := start(t, nil, args...)
	if _, err := p.stdin.Write([]byte(input)); err != nil {
		t.Fatal(err)
	}
	return p.end()
}

// The examples are the files in examples/serve and the Dockerfile.
func TestServeExamples_UseExistingSettings(t *testing.T) {
	t.Parallel()
	examples := filepath.Join(root, "examples", "serve")
	_, said, code := called(t, "serve", "--config="+filepath.Join(examples, "serve.json"))
	if code != cli.ExitUsage || !strings.Contains(said, "it needs --users or --tls-client-ca") {
		t.Errorf("exit code %d, %q, want only the complaint that --users is missing", code, said)
	}
	unit, err := os.ReadFile(filepath.Join(examples, "redlock.service"))
	testkit.Must(t, err)
	container, err := os.ReadFile(filepath.Join(root, "cmd", "redlock", "Dockerfile"))
	testkit.Must(t, err)
	help, _, _ := startWith(t, "", "serve", "--help")
	for _, name := range regexp.MustCompile(`REDLOCK_[A-Z_]+`).FindAllString(string(unit)+string(container), -1) {
		if !strings.Contains(help, "$"+name) {
			t.Errorf("%s is not a variable of redlock serve", name)
		}
	}
	// With DynamicUser, systemd creates a user and a group named after the unit, and refuses to start if either exists.
	if regexp.MustCompile(`(?m)^(#   groupadd --system|SupplementaryGroups=) ?redlock( |$)`).Match(unit) {
		t.Error("the unit uses a group named redlock, want a name that differs from the unit's")
	}
}

// Command redlock-chaos tests a Redis lock, in any language, under faults. Build it from a checkout of the repository:
//
//	go build ./chaos/containers/cmd/redlock-chaos
//	./redlock-chaos run --scenario all --for 2m --seed 1 --out report/
//	./redlock-chaos run --client "python worker.py" --check ./no-invoice-twice.sh --junit report.xml
//	./redlock-chaos judge worker-*.jsonl
//	./redlock-chaos attack --for 5s pause container:redis-1 pid:4711
//	./redlock-chaos proxy redis:6379
//
// The exit code is 1 for a violation, 2 for an invalid command line, and 3 for an inconclusive result. go run turns all
// three into 1.
//
// chaos/fault-testing.md is the guide, and docs/reference/redlock-chaos.md lists all flags and scenarios.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9/logging"

	"github.com/quorumlock/quorumlock/chaos/campaign"
	"github.com/quorumlock/quorumlock/chaos/containers"
	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/servers"
)

// The exit codes.
const (
	exitBroken = 1 + iota
	exitUsage
	exitFailed
)

func main() {
	os.Exit(run(os.Args[1:], os.Stdout, os.Stderr))
}

func run(args []string, stdout, stderr io.Writer) int {
	logging.Disable() // refused connections are expected
	if ran, err := servers.RunClient(campaign.Loads(nil)); ran {
		return report(stderr, err)
	}
	if len(args) > 0 {
		switch args[0] {
		case "judge":
			return judgeHistories(args[1:], stdout, stderr)
		case "attack":
			return runAttack(args[1:], stdout, stderr)
		case "guard":
			return guardAttack(args[1:], stderr)
		case "proxy":
			return serveProxy(args[1:], stdout, stderr)
		case "help", "-h", "-help", "--help":
			_, _ = io.WriteString(stderr, overview())
			return 0
		case "run": // the default command
			args = args[1:]
		}
	}
	o, code, stop := parse(args, stderr)
	if stop {
		return code
	}
	if o.judge != "" {
		return judgeFolder(o.judge, stdout, stderr)
	}
	if err := containers.Prepare(); err != nil {
		return report(stderr, err)
	}
	ctx, end := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer end()
	r := &runner{options: o, stdout: stdout, live: isTerminal(stdout)}
	if err := r.choose(ctx); err != nil {
		return report(stderr, err)
	}
	scenarios, err := r.pick()
	if err != nil {
		return runCommand.usageError(stderr, err)
	}
	if o.list {
		r.list(scenarios)
		return 0
	}
	return r.run(ctx, scenarios, stderr)
}

// report prints the error, if there is one, and returns the exit code.
func report(stderr io.Writer, err error) int {
	if err == nil {
		return 0
	}
	indent := "" // an error may quote the output of a user's program, which must not look like a line of the report
	for line := range strings.Lines(err.Error()) {
		printLine(stderr, "%s%s", indent, strings.TrimSuffix(line, "\n"))
		indent = "    "
	}
	return exitFailed
}

// isTerminal reports whether w is a terminal, where a line can be overwritten.
func isTerminal(w io.Writer) bool {
	file, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := file.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}

// options are the options of the command line.
type options struct {
	scenarios string
	plan      campaign.Plan
	cluster   string
	list      bool
	judge     string
	client    string
	outputs
}

// The clusters.
const (
	anyCluster   = "auto"
	inContainers = "containers"
	asProcesses  = "process"
)

// flags returns the flags of the command run, which set the options.
func (o *options) flags() *flag.FlagSet {
	flags := runCommand.newFlags()
	flags.StringVar(&o.scenarios, "scenario", "all", "comma-separated `names` of scenarios or sets: `all` (those that a lock must pass), `groups` (failover and slot migration), `broken` (locks that are broken on purpose)")
	flags.DurationVar(&o.plan.For, "for", 30*time.Second, "how long each scenario injects faults, at least "+campaign.Shortest.String())
	flags.Uint64Var(&o.plan.Seed, "seed", 1, "`number` that seeds the random choice of targets, delays and client actions")
	flags.StringVar(&o.folder, "out", "", "`directory` for the HTML report, the results as JSON, the histories, and the output of each `--client` program (default: no report)")
	flags.StringVar(&o.cluster, "cluster", anyCluster, "`mode` in which the servers run: `containers`, `process`, or `auto` for containers if Docker is available (default: `auto`, or `process` with `--client`)")
	flags.BoolVar(&o.list, "list", false, "list the scenarios and exit")
	flags.StringVar(&o.judge, "judge", "", "`directory` of an earlier report: check its histories again and rewrite it, without running anything")
	flags.StringVar(&o.client, "client", "", "shell `command` that starts the program whose lock is tested (default: built-in quorumlock clients)")
	flags.IntVar(&o.plan.Servers, "servers", 0, "`number` of independent servers for the `--client` program (default: `1`)")
	listVar(flags, &o.checks, "check", "shell `command` to run after each scenario, which fails the scenario unless it exits with 0")
	flags.StringVar(&o.junit, "junit", "", junitHelp)
	return flags
}

// parse returns the options. If stop is true, the command must exit with code.
func parse(args []string, stderr io.Writer) (o options, code int, stop bool) {
	flags := o.flags()
	if code, stop = runCommand.parse(flags, args, stderr); stop {
		return o, code, stop
	}
	var given []string
	flags.Visit(func(f *flag.Flag) { given = append(given, "--"+f.Name) })
	if o.list && !slices.Contains(given, "--scenario") {
		o.scenarios = "all,groups,broken"
	}
	if o.client != "" {
		o.plan.Servers = cmp.Or(o.plan.Servers, 1)
		if !slices.Contains(given, "--cluster") {
			o.cluster = asProcesses
		}
	}
	if err := o.validateRun(given, flags.Args()); err != nil {
		return o, runCommand.usageError(stderr, err), true
	}
	return o, 0, false
}

// validateRun returns an error if the command line is invalid. given lists the flags that were set, and rest the other arguments.
func (o options) validateRun(given, rest []string) error {
	switch {
	case len(rest) > 0:
		return fmt.Errorf("unexpected argument %q: the commands are run, attack, judge and proxy, and --scenario selects scenarios", rest[0])
	case o.plan.Servers < 0:
		return fmt.Errorf("--servers %d: want a positive number", o.plan.Servers)
	case o.client == "" && o.plan.Servers != 0:
		return errors.New("--servers requires --client: the built-in clients use a fixed number of servers")
	case o.judge != "" && len(given) > 1:
		return fmt.Errorf("--judge takes its settings from the report and allows no other option, but got %s", strings.Join(given, " "))
	case !slices.Contains([]string{anyCluster, inContainers, asProcesses}, o.cluster):
		return fmt.Errorf("--cluster %q: want %s, %s or %s", o.cluster, inContainers, asProcesses, anyCluster)
	case o.plan.Validate() != nil:
		return fmt.Errorf("--for %v is too short for two faults: want at least %v", o.plan.For, campaign.Shortest)
	}
	return o.validate()
}

// command returns the command line that repeats the scenarios.
func (o options) command(scenarios string) string {
	text := fmt.Sprintf("%s run --cluster %s --scenario %s --for %v --seed %d", programName(), o.cluster, scenarios, o.plan.For, o.plan.Seed)
	if o.client != "" {
		text += fmt.Sprintf(" --servers %d --client %s", o.plan.Servers, quoted(o.client))
	}
	words := []string{text}
	for _, command := range o.checks {
		words = append(words, "--check "+quoted(command))
	}
	return strings.Join(words, " ")
}

// programName returns the command that starts this program.
func programName() string {
	if strings.Contains(os.Args[0], "go-build") { // go run deletes its temporary binary
		return "go run ./chaos/containers/cmd/redlock-chaos"
	}
	return os.Args[0]
}

// quoted returns the text as one word of a shell.
func quoted(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }

// pick returns the selected scenarios, each once. It is an error if a name selects none.
func (o options) pick() ([]experiment.Scenario, error) {
	var list []experiment.Scenario
	for name := range strings.SplitSeq(o.scenarios, ",") {
		var named []experiment.Scenario
		switch name {
		case "all":
			named = o.plan.Scenarios()
		case "groups":
			named = o.plan.Groups()
		case "broken":
			named = o.plan.Broken()
		default:
			s, err := o.plan.Named(name)
			if err != nil {
				return nil, unavailable(name, err)
			}
			named = append(named, s)
		}
		for _, s := range named {
			if !slices.ContainsFunc(list, func(other experiment.Scenario) bool { return other.Name == s.Name }) {
				list = append(list, s)
			}
		}
	}
	return list, nil
}

// unavailable explains an error of [campaign.Plan.Named] in terms of the command's flags.
func unavailable(name string, err error) error {
	switch {
	case errors.Is(err, experiment.ErrUnsupported):
		return fmt.Errorf("scenario %s needs containers, but the servers are local processes: start Docker and pass --cluster containers", name)
	case slices.Contains(campaign.Names(), name):
		return fmt.Errorf("scenario %s tests a feature of quorumlock, so it cannot run with --client", name)
	}
	return fmt.Errorf("no such scenario %q: --list shows the names", name)
}

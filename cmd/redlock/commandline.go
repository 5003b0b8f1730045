package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/alecthomas/kong"
	"github.com/redis/go-redis/v9/logging"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/bench"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/connect"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/demo"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/fleet"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/inspect"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/queue"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/run"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/serve"
)

// A commandLine is the grammar from which kong, the command-line library, builds the parser: one field per command.
type commandLine struct {
	Run    run.Command           `cmd:"" group:"Everyday" help:"Run a command while holding a lock."`
	Status inspect.StatusCommand `cmd:"" group:"Everyday" help:"Show who holds a lock, node by node."`
	List   inspect.ListCommand   `cmd:"" group:"Everyday" help:"List the locks that are held."`
	Queue  queue.Command         `cmd:"" group:"Everyday" help:"Inspect task queues and manage their dead letters."`
	Demo   demo.Command          `cmd:"" group:"Everyday" help:"Watch eight workers compete for a lock while nodes fail."`

	Doctor      inspect.DoctorCommand    `cmd:"" group:"Operator" help:"Check the nodes for problems, and say how to fix them."`
	Bootstrap   fleet.BootstrapCommand   `cmd:"" group:"Operator" help:"Initialize new nodes, so that they grant locks without a quarantine."`
	Release     inspect.ReleaseCommand   `cmd:"" group:"Operator" help:"Release a lock by force, whoever holds it."`
	Restart     fleet.RestartCommand     `cmd:"" group:"Operator" help:"Restart nodes one at a time, and wait for each quarantine."`
	Reconfigure fleet.ReconfigureCommand `cmd:"" group:"Operator" help:"Replace, add or remove nodes."`
	LowerTTL    fleet.LowerTTLCommand    `cmd:"" group:"Operator" name:"lower-ttl" help:"Shorten quarantines by lowering the MaxTTL that the nodes remember."`
	Bench       bench.Command            `cmd:"" group:"Operator" help:"Measure lock latency and throughput on your nodes."`
	Serve       serve.Command            `cmd:"" group:"Operator" help:"Run the gateway: locks, a cache and tasks for Redis clients in any language."`
	Password    serve.PasswordCommand    `cmd:"" group:"Operator" help:"Hash a password for the gateway's users file."`

	Completion completionCmd `cmd:"" group:"Other" help:"Print a completion script for bash, zsh or fish."`
	Version    versionCmd    `cmd:"" group:"Other" help:"Print the version."`
}

// Describe returns the documentation of the command.
func (commandLine) Describe() cli.Help {
	return cli.Help{
		Examples: []string{
			"redlock demo   # needs no setup",
			"export REDLOCK_NODES=10.0.0.1:6379,10.0.0.2:6379,10.0.0.3:6379",
			"redlock run nightly-report -- ./report.sh",
		},
		About: `A node is one lock server, or one primary with its replicas. A node that may have lost locks is in quarantine:
it grants no locks until those have expired.`,
	}
}

// execute runs a command line and returns the exit code.
func execute(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	logging.Disable() // go-redis would otherwise log to standard error
	env := &cli.Env{Ctx: ctx, Stdin: stdin, Stdout: stdout, Stderr: stderr}
	if len(args) == 0 {
		env.Stdout = stderr // a missing command is a usage error, so the help goes to standard error
		_, _ = parse([]string{"--help"}, env)
		return cli.ExitUsage
	}
	args = translateAliases(args)
	command, err := parse(args, env)
	if err == nil && command != nil {
		err = command.Run(env)
	}
	cli.PrintError(stderr, err, wantsJSON(args))
	return cli.ExitCode(err)
}

// translateAliases rewrites "help COMMAND" and "--version", which users know from other tools, to redlock's own forms.
func translateAliases(args []string) []string {
	switch args[0] {
	case "help":
		return append(slices.Clone(args[1:]), "--help")
	case "--version":
		return append([]string{"version"}, args[1:]...)
	}
	return args
}

// wantsJSON reports whether args contain --json. It does not use the parser, because the error for invalid arguments must be
// JSON too. Arguments after -- belong to the user's command and are ignored.
func wantsJSON(args []string) bool {
	enabled := false
	for _, arg := range args {
		flag, value, assigned := strings.Cut(arg, "=")
		switch {
		case arg == "--":
			return enabled
		case flag == "--json":
			wanted, err := strconv.ParseBool(value)
			enabled = !assigned || wanted || err != nil
		}
	}
	return enabled
}

// parse returns the selected command, or nil if the arguments asked for help and the help was printed.
func parse(args []string, env *cli.Env) (*kong.Context, error) {
	printed := false
	parser, err := kong.New(&commandLine{},
		kong.Name("redlock"),
		kong.Description("Distributed locks on Redis: on one server, on a primary with replicas, or on a quorum of independent servers."),
		kong.Writers(env.Stdout, env.Stderr),
		kong.Exit(func(int) { printed = true }), // kong calls this instead of os.Exit after printing the help, and parses on
		kong.Configuration(connect.ReadSettings),
		kong.Resolvers(kong.ResolverFunc(connect.ResolveMaxTTL)),
		kong.KindMapper(reflect.String, kong.MapperFunc(decodeString)),
		kong.TypeMapper(reflect.TypeFor[[]string](), kong.MapperFunc(decodeStrings)),
		kong.Help(printHelp),
	)
	if err != nil {
		return nil, err
	}
	command, err := parser.Parse(args)
	if printed {
		return nil, nil
	}
	if err != nil {
		return nil, cli.UsageError(clarifyRunError(args, err))
	}
	return command, nil
}

// clarifyRunError replaces the parse error err with a more helpful one if the arguments of redlock run lack the lock name or
// the -- after it.
func clarifyRunError(args []string, err error) error {
	const form = "redlock run NAME -- COMMAND"
	dashes := slices.Index(args, "--")
	// kong prefixes an error in the settings file with the first flag that it resolves, which is --help.
	text := strings.TrimPrefix(err.Error(), "--help: ")
	switch {
	case args[0] != "run":
	case dashes < 0 && strings.HasPrefix(text, "unknown flag") && isInsideRunCommand(err):
		text, _, _ = strings.Cut(text, ", did you mean")
		return fmt.Errorf("%s: put -- before the command: %s", text, form)
	case dashes >= 0 && dashes < len(args)-1 && strings.HasPrefix(text, `expected "<command>`):
		return errors.New("the name of the lock is missing: " + form)
	}
	return errors.New(text)
}

// isInsideRunCommand reports whether the parser failed after it had read the first word of the COMMAND of redlock run.
func isInsideRunCommand(err error) bool {
	failed, is := errors.AsType[*kong.ParseError](err)
	return is && failed.Context != nil && slices.ContainsFunc(failed.Context.Path, func(p *kong.Path) bool {
		return p.Positional != nil && p.Positional.Name == "command"
	})
}

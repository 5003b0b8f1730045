// Command redlock runs programs under a distributed lock on Redis, inspects locks and task queues, administers the lock
// servers, and runs the gateway for other languages.
//
//	redlock demo                       watch workers compete for a lock while nodes fail; needs no setup
//	redlock run NAME -- COMMAND ...    run a command while holding a lock
//	redlock status NAME                show who holds a lock
//	redlock doctor                     check the nodes for problems
//	redlock --help                     list all commands
//
// --nodes or REDLOCK_NODES lists the lock servers. Put URLs with passwords in the variable, because other users can see
// command lines. docs/reference/commands.md in the repository lists all flags, exit codes and JSON fields.
//
// # Source layout
//
// Package main parses the command line and prints the help. The commands are in the internal packages run, inspect, fleet,
// queue, serve, bench and demo, which do not import each other. They share cli (output and exit codes), connect (flags and
// clients for Redis) and child (the processes of the user's command). The end-to-end tests are in the internal package e2e.
package main

import (
	"context"
	"log/slog"
	"os"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/child"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/run"
	"github.com/quorumlock/quorumlock/redlock/safetext"
)

func main() {
	if child.RunWatcher(os.Args, os.Stderr, run.NewLog) {
		return
	}
	args := cli.MaskPasswords(os.Args[1:])
	if wantsJSON(args) {
		// The library warns about unsafe deployments in the default log, and standard error must stay JSON.
		slog.SetDefault(slog.New(slog.NewJSONHandler(safetext.JSONWriter(os.Stderr), nil)))
	}
	os.Exit(execute(context.Background(), args, os.Stdin, os.Stdout, os.Stderr))
}

package run

import "github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"

// Describe returns the documentation of the command.
func (Command) Describe() cli.Help {
	return cli.Help{
		Examples: []string{
			"export REDLOCK_NODES=10.0.0.1:6379,10.0.0.2:6379,10.0.0.3:6379",
			"redlock run nightly-report -- ./report.sh --full",
			"redlock run --wait 1m deploy -- make deploy",
			"redlock run --outage-wait 2m --min-hold 3m --skip-held backup -- ./backup.sh",
			"redlock run --service --wait 24h indexer -- ./indexer",
		},
		About: `The lock is renewed while the command runs, and released when it exits. If the lock is lost, the command and its
child processes get SIGTERM, and SIGKILL after --kill-after.

The command inherits the standard streams and the environment, including any passwords in REDLOCK_NODES.
REDLOCK_NAME holds the name of the lock.`,
		Details: details,
		Exits: []cli.Exit{
			{Code: "75", Meaning: "The lock was not acquired. See --skip-held and --exit-unavailable."},
			{Code: "76", Meaning: "The lock was lost, with --on-lost=kill."},
			{Code: "126", Meaning: "The command cannot be executed."},
			{Code: "127", Meaning: "The command or its interpreter does not exist."},
			{Code: "other", Meaning: "The exit code of the command, or 128+n if signal n killed it. Invalid arguments give 2."},
		},
		JSON: []cli.Output{
			{When: `With --json, redlock writes one object per event to standard error. The last event is "exited", "not_acquired" or "failed". Invalid arguments give an error object without an event.`, Document: Message{}, Fields: messageFields},
		},
	}
}

const details = `To hide the passwords of the Redis servers from the command, run it as "redlock run NAME -- env -u REDLOCK_NODES
-u REDLOCK_DATA COMMAND".

The time to connect does not count toward --wait. Name lookup, TCP and TLS may take up to 5 seconds, or
dial_timeout in the URL, and the first replies another second. Asking Sentinels or Cluster servers for the
primary comes on top. That time does count toward --outage-wait.

A copy of a job that has waited for the nodes cannot know whether another copy has run meanwhile. So make
--min-hold longer than --outage-wait plus the lateness of the slowest machine. Keep both flags together shorter
than the job's period, or put the scheduled time into NAME. The job can still run twice if the holder dies or
loses the lock during --min-hold.

Once the command has exited, redlock exits with the command's code, even if the lock is lost while it is renewed
for --min-hold. Standard input and output are closed during that time, and a signal does not end it. Another
signal, at least a second later, ends redlock, and leaves the lock on the nodes for up to --max-ttl.

If --ttl is longer than REDLOCK_MAX_TTL, redlock warns and uses the default of --max-ttl.

An executable text file without #! is run by /bin/sh. If the command cannot start, the error names the cause: a
missing interpreter (also behind "#!/usr/bin/env"), a missing dynamic loader, Windows line endings (CRLF), or a
byte order mark (BOM).

With --also, the command starts once all locks are held. They are acquired in the byte order of their names,
which prevents deadlock, and some may be held while redlock waits for the next. Losing one counts as losing all.
With --permits N, REDLOCK_SLOT holds a number from 0 to N-1 that no other running command has. With --shared, a
waiting writer goes before readers that start later. These three flags cannot be combined.

SIGINT, SIGTERM, SIGHUP and SIGQUIT are forwarded to the command and all processes that it started. SIGUSR1,
SIGUSR2, SIGWINCH and SIGCONT go to the command only. A signal that was ignored when redlock started, such as
SIGHUP under nohup, stays ignored, also by the command.

With --service, all of these signals go to the command only, and SIGHUP does not end a wait for the lock. However
the command exits, its remaining processes then get SIGTERM, and SIGKILL after --kill-after. If the lock is lost,
all processes get SIGTERM at once, as they do without the flag.

Without --service, if the command exits normally, its background processes keep running without the lock. If
redlock was told to terminate, or a signal killed the command, redlock sends them SIGTERM, kills them after
--kill-after, and only then releases the lock. If the lock is lost, because too few nodes renewed it in time or it
was released by force, another client may hold it before the command has exited.

On Linux, the command's parent is a process called "lock-watcher". It kills the command and its child processes
if redlock is killed with SIGKILL or, with --on-lost=kill, is still stopped a tenth of the TTL before the lock
expires. On other systems, the command continues without the lock after SIGKILL or SIGSTOP to redlock. On macOS
and BSD, redlock stops all processes of the command before it suspends itself, and leaves a shell behind that
kills them before the lock expires.

At a terminal, redlock starts a "cat" process in its process group. If "cat" receives a signal, the command has
received it too, so redlock does not forward it and Ctrl-C arrives only once. Without "cat" in PATH, redlock
assumes that SIGINT and SIGQUIT come from the keyboard, and does not forward them within its process group.

On Windows, Ctrl-C is the only signal, and the console sends it to the command directly. --on-lost=kill
terminates the command at once, without --kill-after, but not the processes that it started. If redlock is
killed, the command continues without the lock.`

var messageFields = map[string]string{
	"event":       `One of "acquired", "lost", "unreleased" (the lock may remain until it expires), "waiting" (for a process that this user may not kill), "stopped" (a process of the command is stopped), "suspended", "not_suspended" (the command was continued because no shell could do that), "holding" (the command has exited, and the lock is renewed for --min-hold), "hold_lost" (the lock was lost during that time), "exited", "not_acquired" and "failed".`,
	"name":        "Name of the lock.",
	"votes":       `For "acquired": the number of nodes that granted the lock.`,
	"validity_ms": `For "acquired": how long the lock is valid without renewal. For "suspended": the time until the command is killed.`,
	"waited_ms":   `For "acquired": how long it took to acquire the lock.`,
	"slot":        `For "acquired" with --permits: the number of the permit.`,
	"action":      `For "lost": "kill" or "warn".`,
	"reason":      `For "not_acquired": "held", "contended" (several clients tried at once, and none got a majority), "unknown" (the lock may be held, but a node that would decide that does not reply), "unavailable" (too few nodes replied) or "quarantine" (too many nodes are in quarantine).`,
	"error":       "The message for people.",
	"exit":        "For the last event: the exit code.",
}

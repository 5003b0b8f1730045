package fleet

import "github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"

// Describe returns the documentation of the command.
func (BootstrapCommand) Describe() cli.Help {
	return cli.Help{
		Examples: []string{
			"redlock bootstrap --nodes 10.0.0.1:6379,10.0.0.2:6379,10.0.0.3:6379",
			"redlock bootstrap --force --wait 30s   # in tests, where servers start empty each time",
		},
		About: `A node that is new, has restarted or was flushed is in quarantine: it grants no locks until every lock that it
may have lost has expired. If you know that no client holds a lock, this command ends the quarantine at once.

Without --force, it refuses nodes that were in use before. With --force, a lock that is still held can be
granted to a second client.`,
		Details: `No node is changed if one of them does not reply within 5 seconds (or --wait), is in use with a different number
of nodes, was in use before, or is new while others are in use. --force overrides the last two conditions.
Fencing tokens keep increasing, because they follow the nodes' clocks.

The command warns if other databases of a server have keys, because clients that lock there would not exclude
clients that use these URLs.`,
		Exits: []cli.Exit{
			{Code: "0", Meaning: "All nodes grant locks."},
			{Code: "1", Meaning: "A node failed or was refused."},
		},
		JSON: []cli.Output{
			{Document: GuardsDocument{}, Fields: bootstrapFields},
		},
	}
}

var bootstrapFields = map[string]string{
	"nodes":          "The nodes.",
	"nodes[].node":   "Name of the node.",
	"nodes[].run_id": "ID of the server's process, which changes with each restart.",
	"nodes[].guard":  `State of the restart guard: "voting", which means that the node grants locks.`,
}

// Describe returns the documentation of the command.
func (RestartCommand) Describe() cli.Help {
	return cli.Help{
		Examples: []string{
			"redlock restart 10.0.0.1:6379 --start 'ssh 10.0.0.1 sudo systemctl start redis'",
			"redlock restart --all --start 'ssh $REDLOCK_HOST sudo systemctl start redis'",
			`redlock restart --all --with 'kubectl delete pod "${REDLOCK_HOST%%.*}"'`,
		},
		About: `Each node saves its data and shuts down. The command then waits until the node is back and its quarantine of about
MaxTTL is over. Held locks stay valid, and the other nodes grant new ones in the meantime. The nodes need
persistence, and must be single servers rather than replicated groups.

--nodes must list all nodes. The shell command of --start or --with runs on this machine, with REDLOCK_NODE,
REDLOCK_HOST and REDLOCK_PORT set, so put it in single quotes.`,
		Details: `A node is only stopped while all other nodes grant locks, unless you add --force. A node with neither "save" nor
"appendonly", or one that cannot save its data, is not stopped. The length of the quarantine comes from the MaxTTL
that clients have stored on the nodes. Clients with the guard policy trust-persistence end the quarantine at once.
If no client ends the quarantine when it is over, this command does. Before the next node, it waits that long again,
so that every holder has extended its lock on the restarted node.

Nodes under a supervisor, such as systemd with "Restart=always", need no --start. --with is for package
upgrades, and for containers that their platform stops. The node accepts no writes until the shell command stops
it. That must happen within 30 seconds and, before Redis 6.2, by a signal rather than by redis-cli. If the first
word of the shell command cannot be executed, the error names the cause, as it does for redlock run.

Under nohup, redlock keeps running when the terminal closes, but the shell command of --with has to ignore SIGHUP
itself.

The Redis user also needs permission for SHUTDOWN (with --with, CLIENT PAUSE instead), and for CONFIG GET unless
the nodes use "appendonly".`,
		Exits: []cli.Exit{
			{Code: "0", Meaning: "All chosen nodes have restarted and grant locks."},
			{Code: "1", Meaning: "A restart failed or was refused."},
			{Code: "2", Meaning: "The arguments are invalid, or a node is a replicated group."},
		},
		JSON: []cli.Output{
			{Document: RestartsDocument{}, Fields: restartFields},
		},
	}
}

var restartFields = map[string]string{
	"nodes":              "The nodes that were restarted, in order.",
	"nodes[].node":       "Name of the node.",
	"nodes[].down_ms":    "How long the node granted no locks.",
	"nodes[].quarantine": "Why the node had to go through a quarantine. It is missing if a client ended the quarantine at once.",
}

// Describe returns the documentation of the command.
func (ReconfigureCommand) Describe() cli.Help {
	return cli.Help{
		Examples: []string{
			"export REDLOCK_NODES=10.0.0.1:6379,10.0.0.2:6379,10.0.0.3:6379",
			"redlock reconfigure --to 10.0.0.1:6379,10.0.0.2:6379,10.0.0.4:6379   # only prints the plan",
			`redlock reconfigure --yes --to "$REDLOCK_NODES,10.0.0.4:6379,10.0.0.5:6379"`,
		},
		About: `--nodes is the list that clients use now, and --to the list that they will use. No lock can be acquired for
about --max-ttl, and held locks are lost. Afterward, restart all clients with the new list. Replicated groups
are not supported.

If the command is interrupted, no lock can be acquired until you run it again with the same lists. To go back,
swap the lists.`,
		Details: `The old and the new nodes must never grant the same lock, so all nodes are drained first: they stop granting
locks and close their connections, so that no lock can be renewed. Connections of other programs are closed once
too. The command then waits 1% longer than --max-ttl, or than the MaxTTL that the nodes remember if that is
longer, and enables the nodes of the new list. Removed nodes stay drained. Clients with the old list are then
rejected, unless it has the same length and the removed nodes are unreachable. If a removed node loses its data
later, running the command again drains only that node, and fails with an error that names it.

All nodes of the new list must reply. Fewer than a majority of the old nodes may be unreachable. Flush an
unreachable node before it comes back, because it must not return with its old data. The Redis user also needs
permission for HGETALL and CLIENT KILL.`,
		Exits: []cli.Exit{
			{Code: "0", Meaning: "The nodes of the new list grant locks."},
			{Code: "1", Meaning: "The change failed or was refused."},
			{Code: "2", Meaning: "The arguments are invalid, --yes is missing, or a node is a replicated group."},
		},
		JSON: []cli.Output{
			{Document: PlanDocument{}, Fields: planFields},
		},
	}
}

var planFields = map[string]string{
	"kept":          "Nodes that are on both lists.",
	"added":         "Nodes that are only on the new list.",
	"removed":       "Nodes that are only on the old list.",
	"silent":        "Old nodes that are unreachable.",
	"drain":         "Nodes that had to be drained.",
	"quarantine_ms": "How long no lock can be acquired.",
	"nodes":         "Number of nodes on the new list.",
	"done":          "Whether the change is complete.",
}

// Describe returns the documentation of the command.
func (LowerTTLCommand) Describe() cli.Help {
	return cli.Help{
		Examples: []string{
			"redlock lower-ttl --max-ttl 30s --nodes 10.0.0.1:6379,10.0.0.2:6379,10.0.0.3:6379",
		},
		About: `The nodes remember the longest MaxTTL that any client has used, and a quarantine lasts that long. To shorten it,
first restart all clients with a lower value (WithMaxTTL in Go, --max-ttl for commands). Then run this command,
which takes about as long as the old value. Locking continues in the meantime.

All connections to each node are closed twice, including those of other programs.`,
		Details: `The command waits until every lock with a longer TTL has expired, which takes 1% longer than the old MaxTTL.
Before and after the wait, it closes the connections to one node after another, so that clients reconnect and
report their MaxTTL. It fails if a client still reports a longer one. If it is interrupted, nothing is changed.

All nodes must be reachable and out of quarantine. The Redis user also needs permission for CLIENT KILL.

On a replicated group, the lower value also shortens the quarantine after a failover. Only connections to the
primary are closed. Each tag of a Cluster remembers its own MaxTTL.`,
		Exits: []cli.Exit{
			{Code: "0", Meaning: "The nodes remember no MaxTTL above --max-ttl."},
			{Code: "1", Meaning: "The MaxTTL could not be lowered."},
		},
		JSON: []cli.Output{
			{Document: LoweredDocument{}, Fields: loweredFields},
		},
	}
}

var loweredFields = map[string]string{
	"max_ttl_ms": "The MaxTTL that the nodes remember now.",
}

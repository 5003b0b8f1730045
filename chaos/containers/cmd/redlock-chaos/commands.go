package main

// subcommands lists the commands that users call, in the order of the help text.
var subcommands = []command{runCommand, attackCommand, judgeCommand, proxyCommand}

var runCommand = command{
	name:    "run",
	summary: "Start Redis servers and lock clients, inject faults, and check that no two clients hold a lock at the same time.",
	example: `--client "python3 worker.py" --scenario stop-client --for 12s --out report`,
	sections: []section{
		{
			title: "Client programs",
			paragraphs: []string{
				"With `--client`, four copies of your program compete for locks. Each copy is one client, and must not hold the " +
					"same lock twice at a time. It must keep acquiring and releasing locks, even while servers fail. When the " +
					"scenario is over, its standard input is closed, and it is killed two seconds later.",
				"For each event, the program prints a line to standard output and flushes it, such as " +
					"`{\"time\":1797818400.123,\"event\":\"granted\",\"lock\":\"report\"}`. The time must be the current time, " +
					"with fractions of a second. Other output is ignored. The events are listed in chaos/histories.md.",
				"With `--out`, the output of each copy is saved in files such as `stop-client.c1.stdout` and `stop-client.c1.stderr`. If the " +
					"program gets no lock, or a lock is stuck, the end of its standard error is printed.",
				"Pauses and kills reach every process that the command starts, including those in the background or in another " +
					"session, and none outlives the run. They do not reach containers or the processes of other users.",
			},
		},
		{
			title:   "Environment of a client program",
			columns: [2]string{"variable", "value"},
			rows: [][2]string{
				{"REDIS_URL", "The first server, such as `redis://127.0.0.1:7001`."},
				{"CHAOS_SERVERS", "All servers, such as `127.0.0.1:7001,127.0.0.1:7002`."},
				{"CHAOS_LOCKS", "The lock names to use, separated by commas."},
				{"CHAOS_TTL_MS", "The TTL to give each lock, in milliseconds, and the MaxTTL for quorumlock. It depends on the scenario. Some faults last longer."},
				{"CHAOS_CLIENT", "The name of this copy of the program, such as `c1`."},
				{"CHAOS_TOPOLOGY", "The topology of the scenario: `independent`, `replicated`, `sentinel` or `cluster`."},
				{"CHAOS_MASTER_NAME", "The name under which the Sentinels monitor the primary. Set only in the scenario `sentinel`."},
				{"CHAOS_NODES", "All servers as quorumlock node URLs, such as `redis://127.0.0.1:7001?replicas=1`."},
				{"PYTHONUNBUFFERED", "Always `1`, so that Python does not buffer the events."},
			},
		},
		{
			title:   "Topologies",
			columns: [2]string{"CHAOS_TOPOLOGY", "what the program connects to"},
			rows: [][2]string{
				{"independent", "As many independent servers as `--servers` says. With `--client`, `--scenario all` uses only this topology."},
				{"replicated", "One endpoint in front of a primary with one replica, in `failover`, `split-brain` and `failback`. " +
					"The endpoint follows a failover, so an ordinary Redis client works."},
				{"sentinel", "Three Sentinels that monitor a primary with two replicas, in `sentinel`. The program needs a Sentinel client. " +
					"`CHAOS_SERVERS` lists the Sentinels, and `REDIS_URL` is the first of them."},
				{"cluster", "One seed address of a Redis Cluster, in `slot-migration`. The program needs a cluster client. " +
					"The lock names start with `{locks}:`, the hash tag whose slot migrates."},
			},
		},
		{
			title:   "Other environment variables",
			columns: [2]string{"variable", "meaning"},
			rows: [][2]string{
				{"CHAOS_SCENARIO", "Set for each `--check` command: the name of the scenario."},
				{"CI", "If it is `true`, `--cluster auto` fails without Docker instead of using local processes."},
				{"REDLOCK_REDIS_IMAGE", "The container image of the servers. `local` builds one from this machine's `redis-server`. " +
					"The default is `redis:8`, or `local` if that cannot be pulled."},
			},
		},
		exitCodes(
			"All scenarios passed.",
			"An invariant was violated, a `--check` command failed, or a scenario of the built-in clients had too few acquisitions or faults to count.",
			"The command line is invalid.",
			"Inconclusive: a scenario or a `--check` command could not run, the run was interrupted, or the report could not be written. "+
				"With `--client` also: the events leave a doubt, the program got too few locks, no lock passed between two clients, no fault put a held lock at risk, "+
				"or a lock was stuck after the faults.",
		),
	},
}

var attackCommand = command{
	name: "attack", arguments: "FAULT TARGET...",
	summary: "Inject a fault into containers or processes that are already running, and then undo it.",
	example: "--for 5s --check ./no-invoice-twice.sh pause container:redis-1",
	sections: []section{
		{
			title: "Faults",
			paragraphs: []string{
				"A target is `container:NAME` or `pid:NUMBER`. Nothing else is touched. A helper process undoes the fault even " +
					"if `attack` is killed.",
			},
			columns: [2]string{"fault", "effect"},
			rows: [][2]string{
				{"pause", "Freezes a container (`docker pause`) or a process (SIGSTOP), and resumes it at the end."},
				{"kill", "Kills a container or a process with SIGKILL. A container is started again at the end, but a process is not."},
				{"restart", "Restarts a container (`docker restart`)."},
				{"disconnect", "Disconnects a container from its networks, and reconnects it at the end with its aliases and static addresses."},
			},
		},
		{
			title:   "Environment of a check command",
			columns: [2]string{"variable", "value"},
			rows:    [][2]string{{"CHAOS_SCENARIO", "The fault and its targets, such as `pause container:redis-1`."}},
		},
		exitCodes(
			"The fault was injected, and all checks passed.",
			"A `--check` command failed, or a `--history` file shows a violation.",
			"The command line is invalid. No fault was injected.",
			"The fault could not be injected or undone, a `--check` command could not run, or the history is inconclusive.",
		),
	},
}

var judgeCommand = command{
	name: "judge", arguments: "FILE...",
	summary: "Read the lock events in log files, and report clients that held the same lock at the same time.",
	example: "worker-1.jsonl worker-2.jsonl",
	sections: []section{
		{
			title: "Input",
			paragraphs: []string{
				"Each FILE is a log with lock events, or `-` for standard input. Logs from common loggers, Docker and kubectl " +
					"work as they are, up to 1 GiB in total. Unrelated lines are ignored. Lines may be in any order if their times have a zone. " +
					"The events, fields and time formats are listed in chaos/histories.md.",
			},
		},
		exitCodes(
			"The whole history was read, and it shows no violation.",
			"The history proves a violation.",
			"The command line is invalid.",
			"Inconclusive: a file is unreadable, too large or has no events, a gap in a log could change the verdict, or a time or a "+
				"client name is ambiguous. The output says where, and how to fix it.",
		),
	},
}

var proxyCommand = command{
	name: "proxy", arguments: "SERVER",
	summary: "Run a TCP proxy in front of a Redis server, and inject network faults on HTTP requests.",
	example: "--listen 127.0.0.1:7101 --control 127.0.0.1:7100 127.0.0.1:7001",
	sections: []section{
		{
			title: "Control requests",
			paragraphs: []string{
				"Send these requests to the `--control` address, for example with `curl -X POST`. Faults stay active until `/heal`.",
			},
			columns: [2]string{"request", "effect"},
			rows: [][2]string{
				{"POST /hold", "Holds all traffic in both directions, and delivers it after `/heal`."},
				{"POST /cut", "Resets all connections, and refuses new ones."},
				{"POST /delay?by=50ms", "Delays all traffic by that duration in each direction."},
				{"POST /drop?to=TEXT&count=1", "Lets Redis run the next `count` commands that contain `TEXT`, but drops their replies and resets the connection."},
				{"POST /heal", "Ends all faults."},
				{"GET /", "Returns how often each fault took effect, as JSON."},
			},
		},
		exitCodes("The proxy was stopped with SIGINT or SIGTERM.", "", "The command line is invalid.", "The proxy could not listen on an address."),
	},
}

package serve

import "github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"

// Describe returns the documentation of the command.
func (Command) Describe() cli.Help {
	return cli.Help{
		Examples: []string{
			"redlock serve   # to try it out, on temporary nodes",
			"export REDLOCK_NODES=10.0.0.1:6379,10.0.0.2:6379,10.0.0.3:6379 REDLOCK_DATA=10.0.0.9:6379",
			"redlock serve --max-ttl 30s",
			"redlock serve --max-ttl 30s --listen :6380 --users users --tls-cert cert.pem --tls-key key.pem",
		},
		About: `The gateway speaks the Redis protocol. COMMAND DOCS lists its LOCK, CACHE and TASK commands. Without --nodes, it
starts temporary nodes and loses all data when it exits.

Set --max-ttl 30s unless clients need longer locks. The nodes remember the value, so with the default a
restarted node grants no locks to any client for ten minutes.

An address that other machines can reach requires --users or --tls-client-ca.`,
		Details: `A lock belongs to the owner that the client names. It outlives the client's connection and the gateway, can be
used through any gateway on the same nodes, and expires with its TTL.

The temporary nodes are redis-server processes on free ports, or in memory if redis-server is not on the PATH.
Other users of the machine can reach those servers without a password. A second gateway would grant the same
locks, so a gateway without --nodes only serves this machine, unless you add --memory.

A gateway with a single node warns if other databases of that server have keys, apart from the database of
--data. Clients that lock in another database would not exclude the gateway's clients.

SIGTERM, SIGINT and SIGHUP shut the gateway down gracefully. Another signal, at least a second later, stops it at
once. Under nohup, it ignores SIGHUP.

The files of --users, --tls-cert, --tls-key and --tls-client-ca are reloaded within seconds of a change, without
a signal. Clients stay connected unless their user was removed or has a new password. If the new files are
invalid, the gateway logs an error and keeps the old users and certificates. A users file that stays without users
for three seconds revokes them all. --nodes-cert and --nodes-key are read for each connection to a node, and
--nodes-ca only at startup. A certificate that has expired, or is not valid yet, does not replace a valid one.`,
		Exits: []cli.Exit{
			{Code: "0", Meaning: "The gateway shut down after a signal."},
			{Code: "1", Meaning: "The gateway failed."},
			{Code: "2", Meaning: "The settings are invalid."},
		},
		JSON: []cli.Output{
			{When: `With --json, the gateway writes this object to standard output when it is ready, and one whose only field is the event "stopped" when it exits. The log on standard error is then JSON too.`, Document: ReadyDocument{}, Fields: readyFields},
		},
	}
}

var readyFields = map[string]string{
	"event":         `Always "ready".`,
	"listen":        "Address for clients.",
	"http":          "Address of the monitoring endpoints.",
	"mode":          `One of "nodes" (the servers of --nodes), "embedded" (temporary redis-server processes) and "memory".`,
	"nodes":         "Names of the lock nodes.",
	"data":          "Address of the data server.",
	"max_ttl_ms":    "The value of --max-ttl.",
	"quarantine_ms": "Length of a quarantine with that value.",
}

// Describe returns the documentation of the command.
func (PasswordCommand) Describe() cli.Help {
	return cli.Help{
		Examples: []string{
			`echo "app $(redlock password < secret) LOCK.* CACHE.*" >> users`,
		},
		About: `Reads the password from the first line of standard input, without echo on a terminal. Prints a bcrypt hash, as
"htpasswd -B" does. In the users file, the hash follows the user's name.`,
	}
}

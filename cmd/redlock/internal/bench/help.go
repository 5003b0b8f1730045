package bench

import "github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"

// Describe returns the documentation of the command.
func (Command) Describe() cli.Help {
	return cli.Help{
		Examples: []string{
			"redlock bench --nodes 10.0.0.1:6379,10.0.0.2:6379,10.0.0.3:6379",
			"redlock bench --callers 1,512 --for 10s --json",
		},
		About: `First, each caller acquires, extends and releases its own lock as fast as it can. Then several clients compete
for one lock. This puts the nodes under full load, so avoid it in production.`,
		Details: `The lock names start with "redlock-bench:" and a random number, so your own locks are not affected. All locks
are released at the end, also after Ctrl-C. Times include the network between this machine and the nodes. To
compare with other libraries, run "make bench" in a checkout.

The benchmark uses the MaxTTL that the nodes have stored, unless --ttl is longer. If they have stored none, it uses
REDLOCK_MAX_TTL, or 30s.`,
		Exits: []cli.Exit{
			{Code: "75", Meaning: "Too few nodes are available."},
		},
		JSON: []cli.Output{
			{Document: Report{}, Fields: reportFields},
		},
	}
}

var reportFields = map[string]string{
	"nodes":               "Names of the nodes.",
	"unavailable_nodes":   "Names of the nodes that did not reply, or could not grant locks, at the end of a measurement.",
	"ttl_ms":              "TTL of the locks.",
	"for_ms":              "Length of each measurement.",
	"interrupted":         "Whether the benchmark was stopped early.",
	"loads":               "One result per value of --callers.",
	"loads[].callers":     "Number of concurrent callers.",
	"loads[].per_second":  "Cycles of acquire, extend and release per second.",
	"loads[].cycles":      "Number of completed cycles.",
	"loads[].acquire":     "Latency of acquiring a lock.",
	"loads[].extend":      "Latency of extending a lock.",
	"loads[].release":     "Latency of releasing a lock.",
	"hand_off":            "The result for clients that compete for one lock.",
	"hand_off.clients":    "Number of clients.",
	"hand_off.per_second": "Handovers per second.",
	"hand_off.hand_overs": "Number of handovers.",
	"hand_off.gap":        "Time from a release to the acquisition by another client.",
	".failures":           "Number of failed calls.",
	".failure":            "The first error.",
	".count":              "Number of samples.",
	".p50_ms":             "Median.",
	".p99_ms":             "99th percentile.",
	".max_ms":             "Maximum.",
}

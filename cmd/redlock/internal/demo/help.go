package demo

import "github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"

// Describe returns the documentation of the command.
func (Command) Describe() cli.Help {
	return cli.Help{
		Examples: []string{
			"redlock demo",
			"redlock demo --for 1m",
			"redlock demo --for 5s --memory --json",
		},
		About: `Starts five redis-server processes on free ports of 127.0.0.1, or five in-memory nodes if redis-server is not on
the PATH. One node is frozen and another is killed while the workers compete. Ctrl-C stops the demo early. It
leaves nothing behind.`,
		Details: `Windows cannot freeze processes. If redis-server is installed there, use --memory.`,
		Exits: []cli.Exit{
			{Code: "1", Meaning: "Two workers held the lock at once, no worker acquired it, or a fault had no effect."},
		},
		JSON: []cli.Output{
			{Document: Report{}, Fields: reportFields},
		},
	}
}

var reportFields = map[string]string{
	"nodes":                 `Kind of the nodes: "redis-server" or "memory".`,
	"node_names":            "Names of the nodes.",
	"workers":               "Number of workers.",
	"ttl_ms":                "TTL of the lock.",
	"seed":                  "The value for --seed that repeats the faults and job lengths.",
	"ran_ms":                "How long the demo ran.",
	"interrupted":           "Whether the demo was stopped early.",
	"acquisitions":          "How often the lock was acquired.",
	"per_worker":            "Acquisitions of each worker.",
	"hand_over":             "Time from a release to the next acquisition.",
	"hand_over.count":       "Number of handovers.",
	"hand_over.p50_ms":      "Median.",
	"hand_over.p99_ms":      "99th percentile.",
	"longest_wait_ms":       "The longest time that a worker waited for the lock.",
	"renewals":              "Number of lease renewals.",
	"losses":                "Number of lost leases.",
	"faults":                "The injected faults.",
	"faults[].node":         "Name of the node.",
	"faults[].kind":         `Either "stopped" (frozen) or "killed".`,
	"faults[].from_ms":      "When the fault began, from the start of the demo.",
	"faults[].to_ms":        "When the fault ended, from the start of the demo.",
	"faults[].fired":        "Whether the node was seen to fail.",
	"faults[].back":         "Whether the node recovered before the demo ended.",
	"faults[].acquisitions": "Acquisitions during the fault.",
	"overlaps":              "Violations of mutual exclusion in the recorded history.",
	"intrusions":            "How often a worker entered the critical section while another was in it.",
	"problems":              "One sentence per problem. The list is empty if the demo passed.",
}

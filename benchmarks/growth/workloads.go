package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// findWorkloads returns the workloads whose name contains text. With whole, text must be a complete name. It returns an
// error if nothing matches.
func findWorkloads(text string, whole bool) ([]workload, error) {
	found := slices.DeleteFunc(workloads(), func(w workload) bool { return !strings.Contains(w.name, text) })
	switch {
	case len(found) == 0:
		all := measure.Mapped(workloads(), func(w workload) string { return w.name })
		return nil, fmt.Errorf("no row has %q in its name. The rows are:\n\t%s", text, strings.Join(all, "\n\t"))
	case whole && found[0].name != text:
		return nil, fmt.Errorf("-measure needs the whole name of a row, not %q", text)
	}
	return found, nil
}

// workloads returns all workloads, in the order of the table's rows. No name is a substring of another.
func workloads() []workload {
	return []workload{
		{"names that another process holds and all of which one waits for", []int{300, 3_000, 30_000}, waitForNames},
		{"processes that take turns at one name", []int{3, 30, 300}, contendAcrossProcesses},
		{"callers of one process that take turns at one name", []int{100, 1_000, 10_000}, contendInOneProcess},
		{"leases that are released at the same moment", []int{300, 3_000, 30_000}, releaseAtOnce},
		{"leases that one process holds (processor time of the servers in 10 s)", []int{1_000, 10_000, 100_000}, holdLeases},
		{"names that are used once (memory that they leave on a server)", []int{1_000, 10_000, 100_000}, useOnce},

		{"cold keys that two processes ask for", []int{100, 1_000, 10_000}, loadColdKeys},
		{"callers of one cold key", []int{100, 1_000, 10_000}, loadColdKey},

		{"idle consumers beside 90 running tasks each (processor time of the server in 10 s)", []int{3, 30, 300}, idleConsumers},
		{"tasks that are published and done", []int{10_000, 100_000, 1_000_000}, drainTasks},
		{"delayed tasks that are due at once", []int{1_000, 10_000, 100_000}, promoteTasks},
		{"dead letters that are requeued", []int{1_000, 10_000, 100_000}, requeueDead},
		{"KB in a batch of 1000 tasks", []int{600, 6_000, 60_000}, publishBytes},

		{"clients of a gateway with a lock each", []int{50, 500, 5_000}, lockThroughGateway},
		{"clients of a gateway that wait for one lock", []int{50, 500, 5_000}, waitAtGateway},
		{"locks in one pipeline to a gateway", []int{100, 1_000, 10_000}, pipelineToGateway},
	}
}

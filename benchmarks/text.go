package benchmarks

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/benchmarks/lock"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// writeText writes one line per round in the format of Go benchmarks, so that benchstat can compare subjects (benchstat
// -col /subject results.txt) and runs.
func (r *Results) writeText(w io.Writer) error {
	m := r.Machine
	for _, line := range [][2]string{
		{"goos", m.OS},
		{"goarch", m.Arch},
		{"pkg", "github.com/quorumlock/quorumlock/benchmarks"},
		{"cpu", m.CPU},
		{"cores", fmt.Sprint(m.Cores)},
		{"kernel", m.Kernel},
		{"load", m.Load},
		{"toolchain", m.Go},
		{"redis", m.Redis},
		{"revision", m.Revision},
		{"plan", r.Plan.Name},
	} {
		_, _ = fmt.Fprintf(w, "%s: %s\n", line[0], line[1])
	}
	for _, path := range slices.Sorted(maps.Keys(m.Modules)) {
		_, _ = fmt.Fprintf(w, "%s: %s\n", strings.ToLower(path[strings.LastIndex(path, "etcd.io/")+1:]), m.Modules[path])
	}
	_, _ = fmt.Fprintln(w)
	for _, c := range r.Load {
		writeLoad(w, "Load", c)
	}
	for _, c := range r.Own {
		writeLoad(w, "Own", c)
	}
	for _, c := range r.Network.Cells {
		writeWorkload(w, "Network", c)
	}
	for _, c := range r.Capacity {
		writeWorkload(w, "Capacity", c)
	}
	for _, c := range r.Usage {
		writeWorkload(w, "Usage", c)
	}
	for _, h := range r.Held {
		writeHeld(w, h)
	}
	for _, c := range r.Cache.Hits {
		writeHits(w, c)
	}
	for _, s := range r.Sick {
		writeNodeFault(w, s)
	}
	for _, h := range r.HandOff {
		writeHandOff(w, "HandOff", h)
	}
	for _, h := range r.SlowHandOff {
		writeHandOff(w, "SlowHandOff", h)
	}
	for _, f := range r.Leader.Failovers {
		writeFailover(w, f)
	}
	return nil
}

// key converts a subject's name to the value of a benchmark key, which ends at a space or a slash.
func key(subject string) string { return strings.NewReplacer(" ", "-", "/", "-").Replace(subject) }

func writeLoad(w io.Writer, family string, c LoadCell) {
	for _, round := range c.Rounds {
		_, _ = fmt.Fprintf(w, "Benchmark%s/subject=%s/nodes=%d/callers=%d %d %.1f ns/op %.0f B/op %.1f allocs/op "+
			"%.2f client-cpu-us/op %.2f server-cpu-us/op %.2f commands/op %.2f reads/op\n",
			family, key(c.Subject), c.Nodes, c.Callers, round.Operations, float64(round.PerOp().Nanoseconds()), round.Bytes, round.Allocs,
			float64(round.ClientCPU), float64(round.ServerCPU), round.Commands, round.ServerReads)
	}
}

func writeWorkload(w io.Writer, family string, c lock.NetworkCell) {
	load := fmt.Sprintf("callers=%d", c.Workload.Callers)
	if c.Workload.Rate > 0 {
		load = fmt.Sprintf("arrivals=%d", c.Workload.Rate)
	}
	if c.Workload.Do {
		load += "/call=Do"
	}
	if c.Workload.NewNames {
		load += "/names=new"
	}
	if c.Workload.Busy {
		load += "/processors=busy"
	}
	for _, round := range c.Rounds {
		_, _ = fmt.Fprintf(w, "Benchmark%s/subject=%s/nodes=%d/group=%t/distance=%gms/%s %d %.1f ns/op %.0f p50-ns %.0f mean-ns %.0f p99-ns "+
			"%.0f round-trip-ns %.2f client-cpu-us/op %.2f server-cpu-us/op\n",
			family, key(c.Subject), c.Workload.Nodes, c.Workload.Group, measure.Milliseconds(c.Workload.Distance), load, round.Operations,
			float64(round.PerOp().Nanoseconds()), round.P50*1000, round.Mean*1000, round.P99*1000, c.RoundTrip*1000, round.ClientCPU, round.ServerCPU)
	}
}

func writeHeld(w io.Writer, r HeldRun) {
	_, _ = fmt.Fprintf(w, "BenchmarkHeld/subject=%s/leases=%d 1 %.0f B/lease %.3f client-cores %.3f server-cores %.0f alone-p99-ns %.0f beside-p99-ns\n",
		key(r.Subject), r.Leases, max(r.BytesPerLease, 0), r.ClientCores, r.ServerCores, r.Alone.P99*1000, r.Beside.P99*1000)
}

func writeHits(w io.Writer, c HitCell) {
	keys := ""
	if c.Keys > 0 {
		keys = fmt.Sprintf("/keys=%d", c.Keys)
	}
	for _, round := range c.Rounds {
		_, _ = fmt.Fprintf(w, "BenchmarkCacheHit/subject=%s/distance=%gms/callers=%d/bytes=%d%s %d %.1f ns/op %.1f allocs/op %.2f commands/op\n",
			key(c.Subject), measure.Milliseconds(c.Distance), c.Callers, c.Bytes, keys, round.Hits, round.PerHit()*1000, round.Allocs, round.Commands)
	}
}

func writeNodeFault(w io.Writer, r SickRun) {
	for _, round := range r.Rounds {
		for _, operation := range Operations {
			healthy, faulty := round.Healthy[operation], round.Sick[operation]
			_, _ = fmt.Fprintf(w, "BenchmarkSick/subject=%s/fault=%s/op=%s %d %.0f healthy-p99-ns %.0f sick-p99-ns %.0f sick-max-ns\n",
				key(r.Subject), r.Fault, operation, max(faulty.Count, 1), float64(healthy.P99)*1000, float64(faulty.P99)*1000, float64(faulty.Max)*1000)
		}
	}
}

func writeHandOff(w io.Writer, name string, r HandOffRun) {
	for _, round := range r.Rounds {
		_, _ = fmt.Fprintf(w, "Benchmark%s/subject=%s/nodes=%d/processes=%d/callers=%d/think=%gms %d %.1f hand-overs/s %.3f of-1/hold %.1f local/s "+
			"%.0f gap-p50-ns %.0f worst-wait-ns %.2f worst-wait-rotations %.3f jain %.2f scripts/hand-over %.2f publishes/hand-over\n",
			name, key(r.Subject), r.Nodes, r.Processes, r.Callers, r.Think, max(round.HandOvers, 1), round.PerSecond(), round.PerSecond()*r.Hold/1000,
			round.LocalPerSecond(), float64(round.GapP50)*1000, float64(round.WorstWait)*1000, round.WaitShares(), round.Jain,
			round.ScriptsPerHandOver(), round.PublishesPerHandOver())
	}
}

func writeFailover(w io.Writer, r FailoverRun) {
	for _, round := range r.Rounds {
		_, _ = fmt.Fprintf(w, "BenchmarkLeaderFailover/subject=%s/event=%s 1 %.0f gap-ns %.0f overlap-ns %d stale-accepted %d stale-refused %d terms-lost\n",
			key(r.Subject), key(r.Event), float64(round.Gap)*1000, float64(round.Overlap)*1000, round.Accepted, round.Refused, round.Lost)
	}
}

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"
)

// maxGrowth is the factor by which the cost per item may rise when the size grows tenfold. Linear cost has a factor of 1,
// and quadratic cost 10. The margin above 1 allows for CPU cache misses and for other load on the machine.
const maxGrowth = 4

// noise is the time below which a result does not count as growth, because it depends more on other load than on the size.
const noise = 300 * time.Millisecond

// compare measures the workloads with each program in turn, and prints a table. The first program is this one, and only
// its results can cause an error.
func compare(ctx context.Context, chosen []workload, out io.Writer, programs ...string) error {
	heads := []string{"| | amount | cost | of one item | x | memory |", "| --- | --- | --- | --- | --- | --- |"}
	if len(programs) > 1 {
		heads = []string{"| | amount | cost | old | of one item | old | x | old | memory | old |", "|" + strings.Repeat(" --- |", 10)}
	}
	_, _ = fmt.Fprintln(out, strings.Join(heads, "\n"))
	var faults []error
	for _, w := range chosen {
		before := make([]result, len(programs))
		for _, n := range w.sizes {
			var notes, cost, perItem, times, memory []string // one entry per program
			for i, program := range programs {
				now, err := measureIn(ctx, program, w.name, n)
				if err != nil {
					return errors.Join(append(faults, err)...)
				}
				growth := now.growth(before[i])
				notes = append(notes, now.note(i))
				cost = append(cost, now.cost())
				perItem = append(perItem, now.costPerItem())
				times = append(times, now.times(before[i]))
				memory = append(memory, fmt.Sprintf("%d MB", now.Memory>>20))
				if i == 0 && now.Fault != "" {
					faults = append(faults, fmt.Errorf("%s, %d: %s", w.name, n, now.Fault))
				}
				if i == 0 && growth > maxGrowth {
					faults = append(faults, fmt.Errorf("%s: one of %d costs %.1f times as much as one of %d", w.name, n, growth, before[i].Amount))
				}
				before[i] = now
			}
			cells := slices.Concat(cost, perItem, times, memory)
			_, _ = fmt.Fprintf(out, "| %s%s | %d | %s |\n", w.name, strings.Join(notes, ""), n, strings.Join(cells, " | "))
		}
	}
	return errors.Join(faults...)
}

// measureIn measures one workload at size n in a child process.
func measureIn(ctx context.Context, program, name string, n int) (result, error) {
	cmd := exec.CommandContext(ctx, program, "-row", name, "-measure", strconv.Itoa(n))
	cmd.Stderr = os.Stderr
	text, err := cmd.Output()
	if err != nil {
		return result{}, fmt.Errorf("%s with %d: %w", name, n, err)
	}
	var r result
	err = json.Unmarshal(text, &r)
	return r, err
}

// A result is the outcome of one measurement. Its field names are the JSON that -measure prints.
type result struct {
	Amount int           // size of the workload: the number of items
	Time   time.Duration // elapsed time, or the CPU time of the servers
	Bytes  int64         // memory used on the servers, for workloads that measure it instead of Time
	Memory uint64        // memory of this process
	Note   string        // additional observations
	Fault  string        // describes a failure, such as a lost lease; empty if there was none
}

// want records the formatted message as the Fault unless ok is true.
func (r *result) want(ok bool, format string, args ...any) {
	if !ok {
		r.Fault = fmt.Sprintf(format, args...)
	}
}

func (r result) cost() string {
	if r.Bytes > 0 {
		return fmt.Sprintf("%.1f MB", float64(r.Bytes)/(1<<20))
	}
	return fmt.Sprintf("%.2f s", r.Time.Seconds())
}

func (r result) costPerItem() string {
	if r.Bytes > 0 {
		return fmt.Sprintf("%d bytes", r.Bytes/int64(r.Amount))
	}
	return fmt.Sprintf("%.1f µs", float64(r.Time.Nanoseconds())/1000/float64(r.Amount))
}

// times formats the cost per item relative to before, the result at the next smaller size. It does not correct for noise.
func (r result) times(before result) string {
	if before.Amount == 0 {
		return ""
	}
	one := func(r result) float64 { return float64(r.Time+time.Duration(r.Bytes)) / float64(r.Amount) }
	return fmt.Sprintf("%.1f", one(r)/one(before))
}

// growth returns the cost per item relative to before, ignoring times that are too short to be reliable.
func (r result) growth(before result) float64 {
	if before.Amount == 0 {
		return 1
	}
	one := func(r result) float64 {
		return float64(max(r.Time, noise/10)+time.Duration(r.Bytes)) / float64(r.Amount)
	}
	if r.Bytes == 0 && r.Time < noise {
		return min(one(r)/one(before), 1)
	}
	return one(r) / one(before)
}

func (r result) note(program int) string {
	text := r.Note
	if r.Fault != "" {
		text = strings.TrimPrefix(text+"; FAULT: "+r.Fault, "; ")
	}
	if text == "" {
		return ""
	}
	return " (" + []string{"", "old: "}[program] + text + ")"
}

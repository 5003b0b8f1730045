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

// maxGrowth is how much more an item may cost among ten times as many. Cost that grows with the square of the amount has
// 10; the rest is for caches of processors that are too small, and for machines that have other work.
const maxGrowth = 4

// noise is a cost that is not compared: it depends more on what else the machine does than on the amount.
const noise = 300 * time.Millisecond

// compare measures the rows with each program in turn, and prints a table. The first program is this one: only its figures
// can fail.
func compare(ctx context.Context, chosen []row, out io.Writer, programs ...string) error {
	heads := []string{"| | amount | cost | of one item | x | memory |", "| --- | --- | --- | --- | --- | --- |"}
	if len(programs) > 1 {
		heads = []string{"| | amount | cost | old | of one item | old | x | old | memory | old |", "|" + strings.Repeat(" --- |", 10)}
	}
	_, _ = fmt.Fprintln(out, strings.Join(heads, "\n"))
	var faults []error
	for _, r := range chosen {
		before := make([]result, len(programs))
		for _, n := range r.amounts {
			var notes, cost, ofOne, times, memory []string // one of each program
			for i, program := range programs {
				now, err := measureIn(ctx, program, r.name, n)
				if err != nil {
					return errors.Join(append(faults, err)...)
				}
				growth := now.growth(before[i])
				notes = append(notes, now.note(i))
				cost = append(cost, now.cost())
				ofOne = append(ofOne, now.costOfOne())
				times = append(times, now.times(before[i]))
				memory = append(memory, fmt.Sprintf("%d MB", now.Memory>>20))
				if i == 0 && now.Fault != "" {
					faults = append(faults, fmt.Errorf("%s, %d: %s", r.name, n, now.Fault))
				}
				if i == 0 && growth > maxGrowth {
					faults = append(faults, fmt.Errorf("%s: one of %d costs %.1f times as much as one of %d", r.name, n, growth, before[i].Amount))
				}
				before[i] = now
			}
			cells := slices.Concat(cost, ofOne, times, memory)
			_, _ = fmt.Fprintf(out, "| %s%s | %d | %s |\n", r.name, strings.Join(notes, ""), n, strings.Join(cells, " | "))
		}
	}
	return errors.Join(faults...)
}

// measureIn measures one row with one amount in a process of its own.
func measureIn(ctx context.Context, program, row string, n int) (result, error) {
	cmd := exec.CommandContext(ctx, program, "-row", row, "-measure", strconv.Itoa(n))
	cmd.Stderr = os.Stderr
	text, err := cmd.Output()
	if err != nil {
		return result{}, fmt.Errorf("%s with %d: %w", row, n, err)
	}
	var r result
	err = json.Unmarshal(text, &r)
	return r, err
}

// A result is what one measurement has shown.
type result struct {
	Amount int
	Time   time.Duration // what the work took, or the processor time of the servers
	Bytes  int64         // instead of Time: the memory of the servers
	Memory uint64        // of this process
	Note   string        // what else was seen
	Fault  string        // what must not happen
}

// want notes a fault unless it is so.
func (r *result) want(so bool, otherwise string, args ...any) {
	if !so {
		r.Fault = fmt.Sprintf(otherwise, args...)
	}
}

func (r result) cost() string {
	if r.Bytes > 0 {
		return fmt.Sprintf("%.1f MB", float64(r.Bytes)/(1<<20))
	}
	return fmt.Sprintf("%.2f s", r.Time.Seconds())
}

func (r result) costOfOne() string {
	if r.Bytes > 0 {
		return fmt.Sprintf("%d bytes", r.Bytes/int64(r.Amount))
	}
	return fmt.Sprintf("%.1f µs", float64(r.Time.Nanoseconds())/1000/float64(r.Amount))
}

// times returns how many times as much one item costs now as before, with fewer, as it was measured.
func (r result) times(before result) string {
	if before.Amount == 0 {
		return ""
	}
	one := func(r result) float64 { return float64(r.Time+time.Duration(r.Bytes)) / float64(r.Amount) }
	return fmt.Sprintf("%.1f", one(r)/one(before))
}

// growth returns that ratio without what may be noise.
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

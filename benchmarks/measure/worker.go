package measure

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/process"
)

// A Job is what a worker process does with a subject of one kind. It reads commands from in, and writes reports to out.
type Job[S any] interface {
	// Run calls ready once the worker can begin.
	Run(ctx context.Context, subject S, in *json.Decoder, out *json.Encoder, ready func() error) error
}

const jobVariable = "QUORUMLOCK_BENCHMARK_JOB"

// An assignment tells a process of this program that it is a worker.
type assignment struct {
	Kind    string // the kind of job
	Subject string
	Job     json.RawMessage
}

// Work runs this process as a worker if it was started with a job of type J, as a server if a subject started it as one, or
// as the proxy of a [Delay]. It reports whether it did any of these.
func Work[J Job[S], S interface{ Name() string }](subjects []S) (worked bool, err error) {
	var delay delayJob
	if asked, err := process.Job(delayVariable, &delay); err != nil {
		return true, err
	} else if asked {
		return true, delay.run()
	}
	for _, subject := range subjects {
		if server, is := any(subject).(Server); is {
			if served, err := server.Serve(); served {
				return true, err
			}
		}
	}
	var (
		given assignment
		job   J
	)
	if asked, err := process.Job(jobVariable, &given); err != nil || !asked || given.Kind != fmt.Sprintf("%T", job) {
		return err != nil, err
	}
	if err := json.Unmarshal(given.Job, &job); err != nil {
		return true, err
	}
	for _, subject := range subjects {
		if subject.Name() == given.Subject {
			ready := func() error {
				_, err := os.Stdout.WriteString(readyLine + "\n")
				return err
			}
			return true, job.Run(context.Background(), subject, json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout), ready)
		}
	}
	return true, fmt.Errorf("unknown subject %q", given.Subject)
}

const readyLine = "ready"

// Follow decodes commands from in and calls execute for each, until in is closed or an error occurs.
func Follow[O any](in *json.Decoder, execute func(command O) error) (err error) {
	for err == nil && in.More() {
		var command O
		if err := in.Decode(&command); err != nil {
			return fmt.Errorf("reading an order: %w", err)
		}
		err = execute(command)
	}
	return err
}

// Meanwhile runs work, and cancels its context when in is closed. Until then it calls onCommand for each command on in.
func Meanwhile(ctx context.Context, in *json.Decoder, onCommand func(), work func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		defer cancel()
		for in.Decode(new(any)) == nil {
			onCommand()
		}
	}()
	if err := work(ctx); ctx.Err() == nil {
		return err
	}
	return nil
}

// Workers are processes that have the same job. They run this program again, which calls [Work].
type Workers []*process.Worker

// StartWorkers starts n processes with a job for a subject, and waits until they are ready.
func StartWorkers(ctx context.Context, n int, subject string, job any) (workers Workers, err error) {
	text, err := json.Marshal(job)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			workers.Kill()
			workers = nil
		}
	}()
	for range n {
		w, err := process.StartWorker(ctx, jobVariable, assignment{fmt.Sprintf("%T", job), subject, text})
		if err != nil {
			return workers, err
		}
		workers = append(workers, w)
	}
	for _, w := range workers {
		if line, err := w.Line(); err != nil {
			return workers, err
		} else if line != readyLine {
			return workers, w.Failed(fmt.Errorf("it is not ready, but says %q", line))
		}
	}
	return workers, nil
}

// Kill kills all workers that still run.
func (all Workers) Kill() {
	for _, w := range all {
		_ = w.Kill() // a process of our own can be killed
	}
}

// Order sends a command to all workers, as JSON.
func (all Workers) Order(command any) error {
	for _, w := range all {
		if err := json.NewEncoder(w.In).Encode(command); err != nil {
			return w.Failed(err)
		}
	}
	return nil
}

// Soon returns a start time that is late enough for all workers to receive a command that is sent now.
func Soon() clock.Instant { return clock.System().Now().Add(20 * time.Millisecond) }

// Reports returns the next report of each worker.
func Reports[R any](all Workers) ([]R, error) {
	reports := make([]R, len(all))
	for i, w := range all {
		line, err := w.Line()
		if err != nil {
			return nil, err
		}
		if err := json.Unmarshal([]byte(line), &reports[i]); err != nil {
			return nil, w.Failed(fmt.Errorf("%.100q is no report: %w", line, err))
		}
	}
	return reports, nil
}

//go:build unix

package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"
	"unicode"

	"github.com/quorumlock/quorumlock/chaos/attack"
	"github.com/quorumlock/quorumlock/chaos/campaign"
	"github.com/quorumlock/quorumlock/chaos/experiment"
	"github.com/quorumlock/quorumlock/chaos/judge"
	"github.com/quorumlock/quorumlock/chaos/trace"
)

// runAttack runs the command attack on the processes and containers that the arguments name, and returns the exit code.
func runAttack(args []string, stdout, stderr io.Writer) int {
	var a attackOptions
	flags := a.flags()
	if code, stop := attackCommand.parse(flags, args, stderr); stop {
		return code
	}
	left, err := attack.FindLeft()
	for _, l := range left {
		for _, u := range l.Undos {
			_, _ = fmt.Fprintf(stdout, "left behind by an earlier attack: %s; undo it with attack --undo, which runs: %v\n", u.Target, u)
		}
		if a.undo && err == nil {
			err = l.Undo()
		}
	}
	switch {
	case err != nil || a.undo:
		return report(stderr, err)
	case flags.NArg() < 2:
		return attackCommand.usageError(stderr, errors.New("want a fault and at least one target, such as: pause container:redis-1"))
	case a.folder != "" && len(a.histories) == 0:
		return attackCommand.usageError(stderr, errors.New("--out requires --history, because the report shows the locks in those files"))
	}
	a.Fault, a.Targets = flags.Arg(0), flags.Args()[1:]
	if err := cmp.Or(a.Validate(), a.validate()); err != nil {
		return attackCommand.usageError(stderr, err)
	}
	if err := a.prepareFiles(); err != nil {
		return report(stderr, err)
	}
	a.command = programName() + " attack"
	for _, arg := range args {
		if strings.ContainsFunc(arg, needsQuotes) {
			arg = quoted(arg)
		}
		a.command += " " + arg
	}
	return a.run(stdout, stderr)
}

func needsQuotes(r rune) bool {
	return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-_.:/=,", r)
}

// An attackOptions holds the options of the command attack: the fault, and the checks that follow it.
type attackOptions struct {
	attack.Attack
	outputs
	histories []string
	undo      bool
	command   string // repeats the attack
}

// flags returns the flags of the command attack, which set the fields of a.
func (a *attackOptions) flags() *flag.FlagSet {
	flags := attackCommand.newFlags()
	flags.DurationVar(&a.For, "for", 5*time.Second, "how long the fault lasts")
	flags.BoolVar(&a.undo, "undo", false, "undo the faults that earlier attacks left behind, and inject none")
	flags.StringVar(&a.junit, "junit", "", junitHelp)
	listVar(flags, &a.checks, "check", "shell `command` to run after the fault, which fails the test unless it exits with 0")
	listVar(flags, &a.histories, "history", "log `file` with your service's lock events, which is checked from ten seconds before the fault")
	flags.StringVar(&a.folder, "out", "", "`directory` for an HTML report with the fault and the `--history` on one timeline (default: no report)")
	return flags
}

// prepareFiles returns an error if a history cannot be read, or the folder of the page cannot be created.
func (a attackOptions) prepareFiles() error {
	for _, name := range a.histories {
		if name == "-" {
			continue
		}
		info, err := os.Stat(name)
		if err == nil && info.IsDir() {
			err = fmt.Errorf("%s is a directory", name)
		}
		if err = cmp.Or(err, syscall.Access(name, readable)); err != nil {
			return fmt.Errorf("cannot read --history: %w; no fault was injected", err)
		}
	}
	if a.folder == "" {
		return nil
	}
	return os.MkdirAll(a.folder, 0o755)
}

// readable is R_OK of access(2).
const readable = 4

// run injects the fault, checks its effect on the service, and returns the exit code.
func (a attackOptions) run(stdout, stderr io.Writer) int {
	self, err := os.Executable()
	if err != nil {
		return report(stderr, err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	name := a.Fault + " " + strings.Join(a.Targets, " ")
	a.Guard = []string{self, "guard"}
	began := time.Now()
	if err := a.Run(ctx); err != nil {
		return report(stderr, err)
	}
	if err := ctx.Err(); err != nil {
		return report(stderr, fmt.Errorf("%s: interrupted%s", name, a.targetsState()))
	}
	ended := time.Now()
	printLine(stdout, "%s: done%s", name, a.targetsState())
	run := campaign.Run{Scenario: name}
	verdicts := a.check(ctx, name)
	if len(a.histories) > 0 {
		if run, err = a.judge(stdout, name, began, ended); err != nil {
			run.Doubt = err.Error()
		}
	}
	run.AddChecks(verdicts)
	run.Report.Replay = a.command
	results := &campaign.Results{Attack: true, Command: a.command, Started: began.UTC(), Took: ended.Sub(began), For: a.For, Runs: []campaign.Run{run}}
	code := printVerdicts(stdout, run)
	if code == 0 && run.Doubt != "" {
		results.Err = "cannot tell: " + run.Doubt
		code = report(stderr, errors.New(results.Err))
	}
	return max(code, report(stderr, a.write(results)))
}

// targetsState describes the state of the targets after the attack.
func (a attackOptions) targetsState() string {
	switch dead := a.Permanent(); len(dead) {
	case 0:
		return "; the fault was undone"
	case len(a.Targets):
		return "; killed processes are not restarted"
	default:
		return fmt.Sprintf("; the containers were restarted, but not %s", strings.Join(dead, ", "))
	}
}

// judge checks the part of the histories that covers the attack.
func (a attackOptions) judge(stdout io.Writer, name string, began, ended time.Time) (campaign.Run, error) {
	t, err := readTrace(-1, a.histories)
	if err != nil {
		return campaign.Run{Scenario: name}, err
	}
	verdict := t.Verdict(began.Add(-historyLeadTime))
	printInput(stdout, t, verdict)
	h := during(t, experiment.FaultKind(a.Fault), a.Targets, began, ended)
	run := campaign.Witnessed(name, t.Clocks, h)
	if run.Doubt = cmp.Or(doubt(t, verdict), trace.Lacking(h)); len(verdict.Faults) > 0 {
		return run, nil
	}
	// Only h has the pause, which explains a late loss. Only the verdict knows of timestamps with whole seconds.
	if a.Fault == string(experiment.Pause) && t.Clocks < time.Second {
		run.Doubt = cmp.Or(trace.Doubt(h, t.Clocks), trace.Lacking(h))
	}
	if slices.ContainsFunc(run.Report.Verdicts, func(v judge.Verdict) bool { return !v.OK() }) {
		run.Doubt = ""
	} else if run.Report.Covered.Acquired == 0 {
		run.Doubt = fmt.Sprintf("no event in %s shows a lock that was held during the attack: run it while the service takes locks", strings.Join(a.histories, ", "))
	}
	return run, nil
}

// printVerdicts prints a line for each invariant, and returns exitBroken if one was violated.
func printVerdicts(stdout io.Writer, run campaign.Run) (code int) {
	for _, v := range run.Report.Verdicts {
		switch {
		case !v.OK():
			code = exitBroken
			printLine(stdout, "VIOLATION %s: %s", v.Invariant, v.Violations[0].Text)
			if v.Total > 1 {
				printLine(stdout, "and %s of %s", count(v.Total-1, "more violation"), v.Invariant)
			}
		case v.Unchecked != "":
			printLine(stdout, "not checked: %s: %s", v.Invariant, v.Unchecked)
		case run.Doubt != "" && !strings.HasPrefix(v.About, campaign.CheckPrefix):
			printLine(stdout, "cannot tell: %s", v.Invariant)
		default:
			printLine(stdout, "ok: %s", v.Invariant)
		}
	}
	return code
}

// historyLeadTime is how much of the history before an attack is included in the report.
const historyLeadTime = 10 * time.Second

// during returns the part of a trace that is about the time from shortly before the attack, with the fault. Leases that
// began earlier keep their true times, which the checks depend on.
func during(t *trace.Trace, fault experiment.FaultKind, targets []string, began, ended time.Time) experiment.History {
	start := began.Add(-historyLeadTime)
	h := t.Since(start)
	if len(h) > 0 && t.Began.Add(h[0].At).Before(start) {
		start = t.Began.Add(h[0].At)
	}
	for i := range h {
		h[i].At = t.Began.Add(h[i].At).Sub(start)
	}
	for _, target := range targets {
		h = append(h, experiment.Event{At: began.Sub(start), Kind: experiment.FaultBegan, Fault: fault, Node: target},
			experiment.Event{At: ended.Sub(start), Kind: experiment.FaultEnded, Fault: fault, Node: target})
	}
	slices.SortStableFunc(h, func(a, b experiment.Event) int { return cmp.Compare(a.At, b.At) })
	return h
}

// guardAttack is the second process of an attack.
func guardAttack(args []string, stderr io.Writer) int {
	if len(args) != 1 {
		_, _ = fmt.Fprintln(stderr, "redlock-chaos guard: this command is internal, and only attack starts it")
		return exitUsage
	}
	return report(stderr, attack.Guard(os.Stdin, args[0]))
}

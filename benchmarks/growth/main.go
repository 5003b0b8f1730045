// Command growth detects costs that grow faster than linearly. It runs each workload (a row of its table) at a base size,
// at ten times that size and at a hundred times that size, and compares the cost per item:
//
//	go run ./benchmarks/growth                 # about five minutes
//	go run ./benchmarks/growth -row cold       # only rows whose name has this text
//	go run ./benchmarks/growth -old DIR        # also measures another checkout, in turns
//
// Each measurement has its own process and its own Redis servers. The exit code is 1 if a row reports a failure, such as a
// lost lease, or if an item costs much more at a large size than at a small size. It is 2 for an invalid command line.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
)

func main() {
	only := flag.String("row", "", "measure only rows whose name has this text")
	old := flag.String("old", "", "a checkout of another version, which is measured beside this one")
	size := flag.Int("measure", 0, "measure the row -row once with this amount, and print the result as JSON")
	flag.Parse()
	log.SetFlags(0)
	chosen, err := findWorkloads(*only, *size > 0)
	if flag.NArg() > 0 {
		err = fmt.Errorf("unexpected argument %q", flag.Arg(0))
	}
	if err != nil {
		log.Print("growth: ", err)
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err = run(ctx, chosen, *size, *old)
	stop()
	if err != nil {
		log.Fatal("growth: ", err)
	}
}

// run measures the first workload once if size is set. Otherwise it prints the table, and compares with the checkout old
// if that is set.
func run(ctx context.Context, chosen []workload, size int, old string) error {
	if size > 0 {
		return json.NewEncoder(os.Stdout).Encode(chosen[0].measure(ctx, size, false))
	}
	this, err := os.Executable()
	if err != nil {
		return err
	}
	if old == "" {
		return compare(ctx, chosen, os.Stdout, this)
	}
	folder, err := os.MkdirTemp("", "growth")
	if err != nil {
		return err
	}
	defer os.RemoveAll(folder) //nolint:errcheck // a temporary folder
	other, err := buildIn(ctx, old, folder)
	if err != nil {
		return err
	}
	return compare(ctx, chosen, os.Stdout, this, other)
}

// buildIn builds this program against the packages of another checkout, without modifying that checkout. This program
// therefore must not use APIs that older checkouts lack, such as Sum, Sleep and Closers of package measure.
func buildIn(ctx context.Context, checkout, folder string) (program string, err error) {
	sources, err := filepath.Glob("benchmarks/growth/*.go")
	if err != nil || len(sources) == 0 {
		return "", errors.Join(err, errors.New("-old needs the checkout of this program as the working directory"))
	}
	sources = append(sources, "benchmarks/internal/must/must.go") // the other checkout may be older than that package
	here, err1 := os.Getwd()
	checkout, err2 := filepath.Abs(checkout)
	replace := make(map[string]string)
	// Hide the other checkout's version of this program, whose files may have other names. ReadDir fails if it has none.
	theirs, _ := os.ReadDir(filepath.Join(checkout, "benchmarks", "growth"))
	for _, file := range theirs {
		replace[filepath.Join(checkout, "benchmarks", "growth", file.Name())] = ""
	}
	for _, source := range sources {
		replace[filepath.Join(checkout, source)] = filepath.Join(here, source)
	}
	overlay, err3 := json.Marshal(map[string]any{"Replace": replace})
	list := filepath.Join(folder, "overlay.json")
	if err := errors.Join(err1, err2, err3, os.WriteFile(list, overlay, 0o600)); err != nil {
		return "", err
	}
	program = filepath.Join(folder, "old")
	build := exec.CommandContext(ctx, "go", "build", "-buildvcs=false", "-overlay", list, "-o", program, "./benchmarks/growth")
	build.Dir, build.Stderr = checkout, os.Stderr
	build.Env = append(os.Environ(), "GOWORK=off")
	if err := build.Run(); err != nil {
		return "", fmt.Errorf("building this program in %s: %w", checkout, err)
	}
	return program, nil
}

package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/quorumlock/quorumlock/chaos/campaign"
)

// judgeFolder checks the histories of a report again, rewrites the report, and returns the exit code.
func judgeFolder(folder string, stdout, stderr io.Writer) int {
	r := &runner{options: options{outputs: outputs{folder: folder}}, stdout: stdout}
	old, err := readResults(filepath.Join(folder, resultsName))
	if err != nil {
		return report(stderr, fmt.Errorf("--judge needs a directory that run --out has written: %w", err))
	}
	results, err := campaign.JudgeAgain(old, func(scenario string) (io.ReadCloser, error) {
		return openHistory(r.historyPath(scenario))
	})
	if err == nil {
		err = r.write(results)
	}
	if err != nil {
		return report(stderr, err)
	}
	return r.verdict(results, nil)
}

func readResults(path string) (*campaign.Results, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	results, err := campaign.ReadResults(file)
	return results, errors.Join(err, file.Close())
}

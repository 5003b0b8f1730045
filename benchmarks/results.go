package benchmarks

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/quorumlock/quorumlock/benchmarks/lock"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// Results are all measurements of a suite.
type Results struct {
	Machine  Machine        `json:"machine"`
	Started  time.Time      `json:"started"`
	Took     string         `json:"took"`
	Command  string         `json:"command,omitempty"`          // the shell command that produced the results; empty if unknown
	Failure  string         `json:"failure,omitempty"`          // why the run is incomplete; empty if every chosen scenario finished
	Failed   []string       `json:"failed_scenarios,omitempty"` // scenarios that failed or were interrupted
	Plan     Plan           `json:"plan"`
	Subjects []SubjectEntry `json:"subjects"`
	Grid     []float64      `json:"quantiles"` // quantiles of every at_quantiles_us
	Load     []LoadCell     `json:"load"`
	Own      []LoadCell     `json:"own"`
	Sick     []SickRun      `json:"sick"`
	HandOff  []HandOffRun   `json:"hand_off"`
	Endure   []EndureRun    `json:"endure"`
	Held     []HeldRun      `json:"held"`
	Cache    CacheResults   `json:"cache"`
	Queue    QueueResults   `json:"queue"`
	Leader   LeaderResults  `json:"leader"`

	// SlowHandOff is like HandOff, while one server is slow.
	SlowHandOff []HandOffRun `json:"slow_hand_off,omitempty"`

	Network  lock.NetworkResults `json:"network,omitzero"`
	Capacity []lock.NetworkCell  `json:"capacity,omitempty"`
	Usage    []lock.NetworkCell  `json:"usage,omitempty"` // its subjects are those of Network
}

func newResults(ctx context.Context, s *Suite) *Results {
	r := &Results{Machine: measure.ThisMachine(ctx), Started: time.Now().UTC().Truncate(time.Second), Plan: s.Plan, Grid: Grid}
	r.Subjects = measure.Entries(append(s.Subjects[:len(s.Subjects):len(s.Subjects)], InMemory()))
	r.Network.Subjects = measure.Entries(s.networkSubjects())
	r.Cache.Subjects, r.Queue.Subjects, r.Leader.Subjects = measure.Entries(s.Caches), measure.Entries(s.Queues), measure.Entries(s.Leaders)
	return r
}

// Cell returns the measurements under one load, or nil.
func (r *Results) Cell(subject string, nodes, callers int) *LoadCell {
	for i, c := range r.Load {
		if c.Subject == subject && c.Nodes == nodes && c.Callers == callers {
			return &r.Load[i]
		}
	}
	return nil
}

// Names of the files in a folder of results.
const (
	JSONFile = "results.json"
	TextFile = "results.txt"
	PageFile = "index.html"
)

// Write writes the results to a folder: as JSON, as text for benchstat, and as an HTML page with charts.
func (r *Results) Write(folder string) error {
	if err := os.MkdirAll(folder, 0o755); err != nil {
		return err
	}
	writers := map[string]func(io.Writer) error{JSONFile: r.writeJSON, TextFile: r.writeText, PageFile: r.WritePage}
	for _, name := range []string{JSONFile, TextFile, PageFile} { // the others can be made again from the first
		var text bytes.Buffer
		if err := writers[name](&text); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		if err := os.WriteFile(filepath.Join(folder, name), text.Bytes(), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// setAside moves the results that a folder has into a new folder in it, which is named after their time. It returns the
// new folder, or "" if there are none, or only r itself.
func (r *Results) setAside(folder string) (older string, err error) {
	var own bytes.Buffer
	_ = r.writeJSON(&own) // Write returns the error
	if there, err := os.ReadFile(filepath.Join(folder, JSONFile)); err == nil && bytes.Equal(there, own.Bytes()) {
		return "", nil
	}
	for _, name := range []string{JSONFile, TextFile, PageFile} {
		info, err := os.Stat(filepath.Join(folder, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil && older == "" {
			older = filepath.Join(folder, info.ModTime().UTC().Format("2006-01-02_15-04-05.000"))
			err = os.MkdirAll(older, 0o755)
		}
		if err == nil {
			err = os.Rename(filepath.Join(folder, name), filepath.Join(older, name))
		}
		if err != nil {
			return older, fmt.Errorf("keeping earlier results: %w", err)
		}
	}
	return older, nil
}

func (r *Results) writeJSON(out io.Writer) error {
	enc := json.NewEncoder(out)
	enc.SetIndent("", " ")
	return enc.Encode(r)
}

// ReadResults reads a JSON file written by [Results.Write].
func ReadResults(path string) (*Results, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	r := new(Results)
	if err := json.Unmarshal(text, r); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if !slices.Equal(r.Grid, Grid) {
		return nil, fmt.Errorf("%s: not the results of this version of the benchmarks: it has other quantiles", path)
	}
	return r, nil
}

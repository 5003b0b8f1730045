// Package trialreport is the file format in which "make failover" passes its results to "make publish".
//
// A file has one [Record] per line, as JSON. The tests in chaos/failover append to it, so a scenario that is run again after a
// repair adds a second record. [Read] returns only the latest.
package trialreport

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"
)

// A Kind is a family of scenarios.
type Kind string

const (
	// Fault scenarios crash, partition or replace a primary.
	Fault Kind = "fault"
	// Routine scenarios are events of normal operation, such as a backup.
	Routine Kind = "routine"
	// Addresses scenarios move servers to other addresses.
	Addresses Kind = "addresses"
	// Soak scenarios inject faults at random, in one long trial.
	Soak Kind = "soak"
)

// A Record summarizes all trials of one subject in one scenario.
type Record struct {
	_ struct{}

	Kind     Kind   `json:"kind"`
	Scenario string `json:"scenario"`
	// Subject is a lock library, or a configuration of this one.
	Subject string `json:"subject"`
	Setup   Setup  `json:"setup"`
	// Failed is true if the test of the scenario has failed.
	Failed bool `json:"failed,omitzero"`

	Trials int `json:"trials"`
	// Repeats is how often a trial was repeated because the machine had stalled.
	Repeats int `json:"repeats,omitzero"`
	// TTL is the median TTL and MaxTTL, and so about the length of one quarantine.
	TTL time.Duration `json:"ttl"`
	// TwoHolders and Misordered count the trials with two holders, and with a fencing token out of order. In a Soak they count
	// each such event.
	TwoHolders int `json:"two_holders,omitzero"`
	Misordered int `json:"misordered,omitzero"`
	// HolderKept counts the trials in which the client that held a lock before the fault kept it.
	HolderKept int `json:"holder_kept,omitzero"`
	// ForeignWrites counts the trials with a write to an unrelated Redis installation.
	ForeignWrites int `json:"foreign_writes,omitzero"`
	// FirstGrant is the time from the end of the fault to the first new lock: the median of the trials or, for Addresses, the
	// longest. It is zero if most trials ended without a new lock.
	FirstGrant time.Duration `json:"first_grant,omitzero"`

	// Price is measured only for replicated groups in Fault and Routine scenarios.
	Price Price `json:"price,omitzero"`

	// Lasted, Grants and Faults describe a Soak. Faults counts the injected faults by their kind.
	Lasted time.Duration  `json:"lasted,omitzero"`
	Grants int            `json:"grants,omitzero"`
	Faults map[string]int `json:"faults,omitzero"`
}

// A Setup says what was tested, and where.
type Setup struct {
	_ struct{}

	// Commit has the suffix "-dirty" if the checkout had uncommitted changes.
	Commit string `json:"commit"`
	// Server is the name and version of the server program.
	Server string `json:"server"`
	Cores  int    `json:"cores"`
}

// A Price is what a scenario costs the users of a replicated group.
type Price struct {
	_ struct{}

	// Quarantined counts the trials in which a quarantine refused a lock.
	Quarantined int `json:"quarantined,omitzero"`
	// Pause and LongestPause are the median and the maximum of a trial's total time without new locks, divided by its TTL.
	Pause        float64 `json:"pause,omitzero"`
	LongestPause float64 `json:"longest_pause,omitzero"`
	// Leases is the number of leases in all trials, and LeasesLost the number that did not survive.
	Leases     int `json:"leases"`
	LeasesLost int `json:"leases_lost,omitzero"`
	// RenewalGap is the longest time without a renewal, if the scenario measures that.
	RenewalGap time.Duration `json:"renewal_gap,omitzero"`
}

// Encode returns the content of a file with the records.
func Encode(records []Record) ([]byte, error) {
	var text bytes.Buffer
	for _, r := range records {
		if err := json.NewEncoder(&text).Encode(r); err != nil {
			return nil, err
		}
	}
	return text.Bytes(), nil
}

// Append adds the records to the file at path, and creates the file if necessary. Concurrent calls do not mix their lines.
func Append(path string, records ...Record) error {
	text, err := Encode(records)
	if err != nil {
		return err
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o666)
	if err != nil {
		return err
	}
	_, err = file.Write(text)
	return errors.Join(err, file.Close())
}

// Read returns the latest record of each scenario and subject in the file at path, in the order of their first appearance.
func Read(path string) ([]Record, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var records []Record
	decoder := json.NewDecoder(bytes.NewReader(bytes.TrimPrefix(text, []byte("\ufeff"))))
	for number := 1; ; number++ {
		var r Record
		switch err := decoder.Decode(&r); {
		case errors.Is(err, io.EOF):
			return records, nil
		case err != nil:
			return nil, fmt.Errorf("%s: record %d: %w", path, number, err)
		case r.Kind == "" || r.Scenario == "" || r.Subject == "":
			return nil, fmt.Errorf("%s: record %d lacks its kind, scenario or subject: want a file that make failover has written", path, number)
		}
		if i := slices.IndexFunc(records, r.replaces); i >= 0 {
			records[i] = r
		} else {
			records = append(records, r)
		}
	}
}

func (r Record) replaces(earlier Record) bool {
	return r.Kind == earlier.Kind && r.Scenario == earlier.Scenario && r.Subject == earlier.Subject
}

package trialreport

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

func TestRead_ReturnsLatestRecordOfEachScenarioAndSubject(t *testing.T) {
	path := filepath.Join(t.TempDir(), "trials.jsonl")
	failed := Record{Kind: Fault, Scenario: "crash", Subject: "group", Failed: true}
	repaired := Record{Kind: Fault, Scenario: "crash", Subject: "group", Trials: 10, Price: Price{Leases: 50}}
	otherSubject := Record{Kind: Fault, Scenario: "crash", Subject: "plain"}
	otherKind := Record{Kind: Soak, Scenario: "crash", Subject: "group", Faults: map[string]int{"restart": 3}}
	testkit.Must(t, Append(path, failed, otherSubject))
	testkit.Must(t, Append(path, otherKind, repaired))

	got, err := Read(path)
	testkit.Must(t, err)
	if want := []Record{repaired, otherSubject, otherKind}; !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestRead_AcceptsEditedFileAndRejectsOtherContent(t *testing.T) {
	const line = `{"kind":"fault","scenario":"crash","subject":"group"}`
	tests := map[string]struct{ content, wantErr string }{
		"byte order mark, CRLF and empty lines": {"\ufeff" + line + "\r\n\r\n", ""},
		"no final newline":                      {line, ""},
		"a record is cut off":                   {line + "\n" + line[:20], "record 2: unexpected EOF"},
		"another JSON document":                 {`{"runs":[]}`, "record 1 lacks its kind"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "trials.jsonl")
			testkit.Must(t, os.WriteFile(path, []byte(tc.content), 0o600))
			records, err := Read(path)
			switch {
			case tc.wantErr == "" && (err != nil || len(records) != 1):
				t.Errorf("got %d records and the error %v, want one record", len(records), err)
			case tc.wantErr != "" && (err == nil || !strings.Contains(err.Error(), tc.wantErr)):
				t.Errorf("got the error %v, want one with %q", err, tc.wantErr)
			}
		})
	}
}

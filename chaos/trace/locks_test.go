package trace_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/chaos/trace"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

func TestJudge_ComparesLinesWithoutKeysOnlyUnderTheirNames(t *testing.T) {
	const job, euJob, inEU, inUS = `"lock":"job"`, `"lock":"eu:job"`, `"lock":"job","lock_namespace":"eu"`, `"lock":"job","lock_namespace":"us"`
	type lease struct {
		client, lock string
		from, to     int
	}
	tests := map[string]struct {
		leases []lease
		want   []string
	}{
		"two names":            {[]lease{{"a", job, 1, 3}, {"b", euJob, 2, 4}, {"c", inEU, 10, 11}}, nil},
		"two names, a client":  {[]lease{{"a", job, 1, 3}, {"a", euJob, 2, 4}, {"c", inEU, 10, 11}}, nil},
		"one name":             {[]lease{{"a", job, 1, 3}, {"b", job, 2, 4}, {"c", inEU, 10, 11}, {"d", inUS, 10, 11}}, []string{"job a b"}},
		"each name with a key": {[]lease{{"a", job, 2, 9}, {"b", euJob, 3, 5}, {"c", inEU, 1, 4}}, []string{"eu:job c a", "eu:job c b"}},
		"two keys":             {[]lease{{"a", job, 1, 3}, {"b", euJob, 2, 4}, {"c", inEU, 10, 12}, {"d", inEU, 11, 13}}, []string{"eu:job c d"}},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			for _, read := range []func(...trace.File) (*trace.Trace, error){
				func(files ...trace.File) (*trace.Trace, error) { return trace.Scan(0, files...) },
				func(files ...trace.File) (*trace.Trace, error) { return trace.Read(0, files...) },
			} {
				var files []trace.File
				for i, l := range tc.leases {
					const line = `{"time":"2026-01-01T00:00:%02d.001Z","client":%q,"event":%q,%s}` + "\n"
					text := fmt.Sprintf(line+line, l.from, l.client, "granted", l.lock, l.to, l.client, "released", l.lock)
					files = append(files, trace.File{Name: fmt.Sprint(i), Text: strings.NewReader(text)})
				}
				judged, err := read(files...)
				testkit.Must(t, err)
				var got []string
				for _, f := range judged.Judge() {
					got = append(got, f.Lock+" "+f.Client+" "+f.Next)
				}
				if !slices.Equal(got, tc.want) || len(judged.Faults) > 0 || judged.Granted != len(tc.leases) {
					t.Errorf("findings %q, want %q; faults %v; %d grants", got, tc.want, judged.Faults, judged.Granted)
				}
			}
		})
	}
}

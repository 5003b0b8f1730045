package redlockhistory_test

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/chaos/trace"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/redlockhistory"
	"github.com/quorumlock/quorumlock/redlock/redlocktest"
)

// A holder is a client that holds one lock. An old one logs only the lock's name.
type holder struct {
	namespace, name string
	old             bool
}

var exactFields = regexp.MustCompile(`,"lock_\w+":"[^"]*"`)

// holdTogether returns the logs of clients that hold their locks at the same time, each on nodes of its own. Together they log
// every kind of event.
func holdTogether(t *testing.T, holders []holder) (files []trace.File) {
	t.Helper()
	logs := make([]bytes.Buffer, len(holders))
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Millisecond) // so that the timestamps have fractional seconds
		for i, h := range holders {
			hooks := redlockhistory.Hooks(&lockedWriter{out: &logs[i]}, fmt.Sprint("client-", i), redlock.Hooks{Lost: func(redlock.LostEvent) {}})
			l := redlocktest.New(t, redlock.WithNamespace(h.namespace), redlock.WithHooks(hooks))
			lease, err := l.Acquire(t.Context(), h.name, redlock.WithoutToken())
			testkit.Must(t, err)
			ticket, err := lease.Detach()
			testkit.Must(t, err)
			time.AfterFunc(time.Second, func() {
				lease, err := l.Resume(t.Context(), ticket, redlock.WithoutToken(), redlock.WithoutRenewal())
				if err == nil {
					time.Sleep(time.Second)
					err = lease.Extend(t.Context())
				}
				if err != nil {
					t.Error(err)
				}
			})
		}
		time.Sleep(time.Minute)
	})
	for i, h := range holders {
		log := logs[i].Bytes()
		if h.old {
			log = exactFields.ReplaceAll(log, nil)
		}
		files = append(files, trace.File{Name: fmt.Sprint(i, ".jsonl"), Text: bytes.NewReader(log)})
	}
	return files
}

func TestHooks_IdentifyLockByNamespaceAndExactBytes(t *testing.T) {
	const old = true
	tests := map[string]struct {
		holders []holder
		// broken lists the locks that are held twice.
		broken []string
	}{
		"two namespaces":           {[]holder{{"eu", "job", !old}, {"us", "job", !old}, {"", "job", !old}}, nil},
		"two binary names":         {[]holder{{"", "u\x80", !old}, {"", "u\x81", !old}, {"", "u\ufffd", !old}}, nil},
		"two binary namespaces":    {[]holder{{"\x80", "job", !old}, {"\x81", "job", !old}}, nil},
		"an old client elsewhere":  {[]holder{{"eu", "job", !old}, {"us", "job", !old}, {"eu", "other", old}}, nil},
		"one namespace":            {[]holder{{"eu", "job", !old}, {"eu", "job", !old}, {"us", "job", !old}}, []string{"eu:job"}},
		"one binary name":          {[]holder{{"", "u\x80", !old}, {"", "u\x80", !old}}, []string{"u\x80"}},
		"one key":                  {[]holder{{"eu", "job", !old}, {"", "eu:job", !old}}, []string{"eu:job"}},
		"old and old":              {[]holder{{"", "job", old}, {"", "job", old}}, []string{"job"}},
		"old and new":              {[]holder{{"", "job", old}, {"", "job", !old}}, []string{"job"}},
		"old and new, namespace":   {[]holder{{"eu", "job", old}, {"eu", "job", !old}}, []string{"eu:job"}},
		"old and new, binary name": {[]holder{{"", "u\x80\x81", old}, {"", "u\x80\x81", !old}}, []string{"u\x80\x81"}},
		"old and new, one key":     {[]holder{{"", "eu:\x80", old}, {"eu", "\x80", !old}}, []string{"eu:\x80"}},
		"old and two namespaces":   {[]holder{{"us", "job", old}, {"eu", "job", !old}, {"us", "job", !old}}, []string{"eu:job", "us:job"}},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			judged, err := trace.Scan(0, holdTogether(t, tc.holders)...)
			testkit.Must(t, err)
			var broken []string
			for _, f := range judged.Judge() {
				if f.What == trace.HeldTwice {
					broken = append(broken, f.Lock)
				}
				if !tc.holders[0].old {
					continue
				}
				if f.Client != "client-0" && f.Next != "client-0" {
					t.Errorf("two locks of new clients are confused: %v", f)
				}
			}
			slices.Sort(broken)
			if v := judged.Verdict(time.Time{}); !slices.Equal(slices.Compact(broken), tc.broken) || v.OK() != (tc.broken == nil) || len(v.Faults) > 0 {
				t.Errorf("held twice: %q, want %q; verdict %+v", broken, tc.broken, v)
			}
			if want := 2 * len(tc.holders); judged.Granted != want {
				t.Errorf("%d leases, want %d", judged.Granted, want)
			}
		})
	}
}

package upstream

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lookup"
)

func TestShouldMove_SwitchesPrimaryOnlyIfSentinelMajorityAgreesTwiceOrIsReplaced(t *testing.T) {
	// Each lookup is a string of three letters, one per Sentinel. The letter is the primary that the Sentinel names, or - if
	// the Sentinel is down. The node currently uses primary a. Primary x is named by Sentinels of an unrelated installation.
	for name, tc := range map[string]struct {
		lookups []string
		want    bool
	}{
		"all Sentinels are down":                   {[]string{"---", "---"}, false},
		"only one Sentinel replies":                {[]string{"b--", "b--"}, false},
		"a minority names another primary":         {[]string{"baa", "baa"}, false},
		"a majority once, after a single Sentinel": {[]string{"b--", "bba"}, false},
		"a majority names another primary once":    {[]string{"aaa", "bba"}, false},
		"a majority names another primary twice":   {[]string{"bba", "bba"}, true},
		"a minority is foreign":                    {[]string{"x--", "xaa"}, false},
		"a majority is foreign":                    {[]string{"aaa", "xxa"}, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				named := "aaa"
				ask := func(_ context.Context, sentinel string) (lookup.Reply, error) {
					switch primary := string(named[strings.Index("123", sentinel)]); primary {
					case "-":
						return lookup.Reply{}, errors.New("connection refused")
					case "x":
						return lookup.Reply{Primary: primary, IDs: []string{"foreign"}}, nil
					default:
						return lookup.Reply{Primary: primary, IDs: []string{"own"}, Epoch: int64(primary[0])}, nil
					}
				}
				g := Source{finder: lookup.New(lookup.Config{Listed: []string{"1", "2", "3"}, Ask: ask})}
				refresh := func() *lookup.Candidate {
					preferred, join := g.finder.Refresh(t.Context())
					join()
					return preferred
				}
				current := refresh()
				g.finder.Succeeded(current, "")
				var before, latest *lookup.Candidate
				for _, named = range tc.lookups {
					time.Sleep(refreshInterval)
					before, latest = latest, refresh()
				}
				if got := g.shouldMove(current, before, latest); got != tc.want {
					t.Errorf("shouldMove is %v after the lookups found %v and %v, want %v", got, before, latest, tc.want)
				}
			})
		})
	}
}

package operator

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

func TestCountReplicas_TellsWorkingFromListed(t *testing.T) {
	const working, silent = "port=1,state=online,offset=9,lag=3", "port=1,state=online,offset=9,lag=4"
	for name, tc := range map[string]struct {
		links []string
		want  string
	}{
		"working":                {[]string{working}, "online 1, working 1, duplicates 0, silent [], loading []"},
		"silent":                 {[]string{silent}, "online 1, working 0, duplicates 0, silent [a:1], loading []"},
		"loading the snapshot":   {[]string{"port=1,state=online,offset=0,lag=9"}, "online 1, working 0, duplicates 0, silent [], loading [a:1]"},
		"waiting for a snapshot": {[]string{"port=1,state=wait_bgsave,offset=0,lag=0"}, "online 0, working 0, duplicates 0, silent [], loading [a:1]"},
		"old link is half open":  {[]string{silent, working}, "online 1, working 1, duplicates 0, silent [], loading []"},
		"behind a sidecar":       {[]string{working, working, working}, "online 1, working 1, duplicates 2, silent [], loading []"},
	} {
		info := map[string]string{"master_repl_offset": "9"}
		for i, link := range tc.links {
			info[fmt.Sprint("slave", i)] = "ip=a," + link
		}
		var g quorum.GroupExamination
		countReplicas(parseReplicas(info), &g)
		got := fmt.Sprintf("online %d, working %d, duplicates %d, silent %v, loading %v", g.Online, g.Working, g.Duplicates, g.Silent, g.Loading)
		if got != tc.want {
			t.Errorf("%s: got %s, want %s", name, got, tc.want)
		}
	}
}

// Azure Cache for Redis leaves out connected_slaves, although its servers have a replica.
func TestParseInfo_ListsAbsentFields(t *testing.T) {
	x := parseInfo("role:master\r\nmaxmemory_policy:noeviction\r\n")
	if want := []string{"connected_slaves", "aof_enabled"}; !slices.Equal(x.Unreported, want) {
		t.Errorf("Unreported = %v, want %v", x.Unreported, want)
	}
}

func TestAreAmbiguous_WaitsUntilSharedLinkIsSilentOrAlive(t *testing.T) {
	for name, tc := range map[string]struct {
		second  string
		rereads int
		want    bool
	}{
		"another address":            {"port=2,lag=3", 0, false},
		"first reading":              {"port=1,lag=0", 0, true},
		"lag grows":                  {"port=1,lag=2", 2, true},
		"lag is at the limit":        {"port=1,lag=3", 3, true},
		"link has become silent":     {"port=1,lag=4", 3, false},
		"link has acknowledged anew": {"port=1,lag=1", 2, false},
		"last reading":               {"port=1,lag=3", 4, false},
	} {
		const link = "ip=a,state=online,offset=9,"
		links := parseReplicas(map[string]string{"slave0": link + "port=1,lag=0", "slave1": link + tc.second})
		if got := areAmbiguous(links, time.Duration(tc.rereads)*acknowledgementTime); got != tc.want {
			t.Errorf("%s: areAmbiguous = %t, want %t", name, got, tc.want)
		}
	}
}

func TestReplicaOptions_SendPasswordOnlyWhereClientWould(t *testing.T) {
	for tag, want := range map[string]string{"locks": "secret", "": ""} {
		s := Server{Group: &Group{Tag: tag}}
		s.Options.Password = "secret"
		if got := s.replicaOptions("a:1").Password; got != want {
			t.Errorf("with tag %q, the password is %q, want %q", tag, got, want)
		}
	}
}

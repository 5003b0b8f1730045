package doctor

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
)

func TestReport_FindsProblemsOfGroup(t *testing.T) {
	type node = *quorum.NodeExamination
	failed := quorum.Answer{Err: errors.New("refused")}
	for name, tc := range map[string]struct {
		change func(n node)
		want   string
	}{
		"a healthy pair":                      {func(node) {}, "[note size]"},
		"no replicas":                         {func(n node) { n.Group.Declared, n.Group.Online = 0, 0 }, "[note size]"},
		"no replicas, and no WAIT":            {func(n node) { n.Group.Declared, n.Group.Online, n.Refused = 0, 0, []string{"WAIT"} }, "[note size]"},
		"no WAIT":                             {func(n node) { n.Refused, n.Tried = []string{"WAIT"}, failed }, "[fault wait fault no-quorum]"},
		"an incomplete INFO":                  {func(n node) { n.Group.MissingInfo, n.Tried = []string{"sync_full"}, failed }, "[fault info fault no-quorum]"},
		"a replica that is away":              {func(n node) { n.Group.Online, n.Tried = 0, failed }, "[fault missing-replicas fault no-quorum]"},
		"an extra replica":                    {func(n node) { n.Group.Online, n.Tried = 2, failed }, "[fault extra-replicas fault no-quorum]"},
		"a dead replica, replaced":            {func(n node) { n.Group.Declared, n.Group.Online = 2, 3 }, "[]"},
		"a promoted replica that works alone": {func(n node) { n.Group.Online = 0 }, "[warning alone]"},
		"an endpoint on a replica":            {func(n node) { n.Role, n.Group.Online, n.Tried = "slave", 0, failed }, "[fault silent fault replica fault no-quorum]"},
		"replicas out of reach":               {func(n node) { n.Group.Unreachable = []string{"10.0.0.9:6379"} }, "[note chained-replicas]"},
		"eviction":                            {func(n node) { n.Policy, n.Evicted = "volatile-lru", 3 }, "[fault eviction]"},
		"past evictions":                      {func(n node) { n.Evicted = 3 }, "[note evicted]"},
		"fast failure detection":              {func(n node) { n.Group.FailureTimeout = 5 * time.Second }, "[]"},
		"slow failure detection":              {func(n node) { n.Group.FailureTimeout = 7 * time.Second }, "[warning failure-detection]"},
		"a Cluster without CONFIG":            {func(n node) { n.Cluster, n.Group.Tag, n.Refused = true, "t", []string{"CONFIG GET"} }, "[note rights]"},
		"a Cluster member with no tag":        {func(n node) { n.Cluster = true }, "[fault cluster]"},
	} {
		t.Run(name, func(t *testing.T) {
			x := healthy()
			x.nodes, x.guards, x.states, x.need, x.TTL = x.nodes[:1], x.guards[:1], x.states[:1], 1, 10*time.Second
			n := &x.nodes[0]
			n.Replicated, n.Replicas, n.Group = true, 1, &quorum.GroupExamination{Declared: 1, Online: 1}
			tc.change(n)
			n.Group.Working = n.Group.Online
			got := []string{}
			for _, f := range x.report().Findings {
				if f.Found == "the primary has only one replica" && name != "a healthy pair" {
					continue
				}
				got = append(got, fmt.Sprint(f.Severity, " ", f.Code))
			}
			if fmt.Sprint(got) != tc.want {
				t.Errorf("findings %v, want %v", got, tc.want)
			}
		})
	}
}

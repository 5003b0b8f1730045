package redisnode

import (
	"testing"

	"github.com/quorumlock/quorumlock/clock"
)

func TestDatabaseURL_KeepsTopologyAndDropsCredentials(t *testing.T) {
	for url, want := range map[string]string{
		"host:6379":                             "redis://host:6379/5",
		"rediss://app:secret@host:6380/1":       "rediss://host:6380/5",
		"unix:///run/redis.sock?db=1":           "unix:///run/redis.sock?db=5",
		"redis://:secret@[::1]:6379?replicas=2": "redis://[::1]:6379/5?replicas=2",
		"redis+sentinel://:secret@s1:26379?addr=s2:26379&master_name=m&replicas=2&password=secret": "redis+sentinel://s1:26379/5?addr=s2:26379&master_name=m&replicas=2",
	} {
		e, err := ParseEndpoint(url)
		if err != nil {
			t.Fatal(err)
		}
		n, err := e.NewNode(clock.System())
		if err != nil {
			t.Fatal(err)
		}
		if got := n.databaseURL(5); got != want {
			t.Errorf("%s with database 5 is %s, want %s", url, got, want)
		}
		_ = n.Close()
	}
}

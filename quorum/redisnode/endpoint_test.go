package redisnode_test

import (
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

func TestParseEndpoint_ParsesSingleReplicatedSentinelAndClusterURLs(t *testing.T) {
	type parsed struct {
		name, password string
		group          redisnode.Group
		replicated     bool
		tls            bool
	}
	for url, want := range map[string]parsed{
		"host:1":                             {name: "host:1"},
		"redis://host:1?replicas=0":          {name: "host:1", replicated: true},
		"'rediss://:pw@host:1/2?replicas=1'": {"host:1/2", "pw", redisnode.Group{Replicas: 1}, true, true},
		"unix:///a.sock?db=1&replicas=2":     {"/a.sock/1", "", redisnode.Group{Replicas: 2}, true, false},
		"redis+sentinel://:other@s:1/3?addr=t:2&master_name=m&replicas=2&password=p%26w": {
			"m@s:1/3", "p&w", redisnode.Group{Replicas: 2}, true, false,
		},
		"REDISS+Cluster://:pw@s:1/0?addr=t:2&replicas=1&tag=a.b-c": {
			"{a.b-c}@s:1", "pw", redisnode.Group{Replicas: 1, Tag: "a.b-c"}, true, true,
		},
	} {
		e, err := redisnode.ParseEndpoint(url)
		if err != nil {
			t.Errorf("%s: %v", url, err)
			continue
		}
		node := openURL(t, url)
		got := parsed{name: node.Name(), password: e.Options.Password, replicated: node.Replicated(), tls: e.Options.TLSConfig != nil}
		if e.Group != nil {
			got.group = *e.Group
		}
		if got != want || e.Name() != want.name {
			t.Errorf("%s is %+v, named %s; want %+v", url, got, e.Name(), want)
		}
		if _, err := redisnode.ParseURL(url); (err != nil) != want.replicated {
			t.Errorf("ParseURL(%s): %v, want an error only for a group", url, err)
		}
	}
}

func TestParseEndpoint_ErrorExplainsInvalidURL(t *testing.T) {
	for url, want := range map[string]string{
		"redis+sentinel://s:1?master_name=m":                                   "add replicas=N",
		"redis+sentinel://s:1?replicas=1":                                      "add master_name=NAME",
		"redis+sentinel://s:1?master_name=m&replicas=1&replica_only=true":      "kept on the primary",
		"redis+sentinel://s:1?master_name=m&replicas=1&route_randomly=true":    "kept on the primary",
		"redis+sentinel://s:1?master_name=m&replicas=1&tag=t":                  `tag "t" needs a Cluster`,
		"redis+sentinel://s:1?master_name=m&replicas=1&password=my&s3cret":     "unknown or malformed option",
		"redis+sentinel://s:1?master_name=m&replicas=1&password=s3cret%":       "options are malformed",
		"redis+sentinel://s:1?master_name=m&replicas=1&password=s3cret@h":      "write special characters",
		"redis+sentinel://s:1?master_name=m&replicas=1&password=s3cret&addr=x": "addr",
		"redis+cluster://s:1?tag=t":                                            "add replicas=N",
		"redis+cluster://s:1?replicas=1":                                       "needs a hash tag",
		"redis+cluster://s:1?replicas=1&tag={t}":                               "leave out the braces",
		"redis+cluster://s:1?replicas=1&tag=a&tag=b":                           "only once",
		"redis+cluster://s:1/2?replicas=1&tag=t":                               `only database 0, not "2"`,
		"redis+cluster://s:1?replicas=1&tag=t&read_only=true":                  "kept on the primary",
		"redis://:s3cret@h:1?replicas=one":                                     `replicas="one" is not a whole number`,
		"redis://h:1?replicas=":                                                `replicas="" is not a whole number`,
		"redis://h:1?replicas=-1":                                              "-1 replicas are not between 0 and 64",
		"redis://h:1?replicas=6379":                                            "6379 replicas are not between 0 and 64",
		"redis+sentinel://s:1,t:1?master_name=m&replicas=1":                    "each further one as addr=",
		"redis+cluster://s:1?addr= t:1&replicas=1&tag=t":                       "a comma or a space",
		"redis+sentinel://s:1?master_name=m&replicas=1&password=my#s3cret":     "options are malformed",
		"redis://h:1?db=1;replicas=1":                                          "options are malformed",
		"redis+ring://h:1":                                                     "does not start with",
	} {
		_, err := redisnode.ParseEndpoint(url)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%s: error %v, want %q and no password", url, err, want)
		}
	}
}

// go-redis panics in a background goroutine if it applies an enormous conn_max_lifetime_jitter to a connection. The node
// must therefore not pass that option on to go-redis.
func TestNode_DoesNotPanicOnHugeConnMaxLifetimeJitter(t *testing.T) {
	url := "redis://" + quorumtest.RedisServer(t).Addr() + "?conn_max_lifetime=2000000h&conn_max_lifetime_jitter=2000000h"
	wantVerdict(t, ask(t, openURL(t, url), patience, acquire("key")), quorum.Mine)
}

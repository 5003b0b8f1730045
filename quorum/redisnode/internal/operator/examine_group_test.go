package operator

import (
	"testing"

	"github.com/redis/go-redis/v9"
)

func TestLooksUpAsDefaultUser_UnlessEveryLoginHasUserAndPassword(t *testing.T) {
	named := redis.Options{Username: "payments-prod", Password: "secret"}
	provided := redis.Options{CredentialsProvider: func() (string, string) { return named.Username, named.Password }}
	cluster := Group{Tag: "locks"}
	sentinels := func(user, password string) Group {
		return Group{Sentinel: &redis.FailoverOptions{SentinelUsername: user, SentinelPassword: password}}
	}
	for name, tc := range map[string]struct {
		group Group
		login redis.Options
		want  bool
	}{
		"a fixed address":                     {Group{}, redis.Options{}, false},
		"Cluster, no login":                   {cluster, redis.Options{}, true},
		"Cluster, only a password":            {cluster, redis.Options{Password: "secret"}, true},
		"Cluster, only a user":                {cluster, redis.Options{Username: "payments-prod"}, true},
		"Cluster, the default user":           {cluster, redis.Options{Username: "default", Password: "secret"}, true},
		"Cluster, a named user":               {cluster, named, false},
		"Cluster, a provider":                 {cluster, provided, false},
		"Sentinel, named users":               {sentinels("payments-prod", "secret"), named, false},
		"only a password for the Sentinels":   {sentinels("", "secret"), named, true},
		"only a password for the data server": {sentinels("payments-prod", "secret"), redis.Options{Password: "secret"}, true},
	} {
		s := Server{Options: tc.login, Group: &tc.group}
		if got := s.looksUpAsDefaultUser(); got != tc.want {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
	}
}

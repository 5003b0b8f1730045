package operator

import (
	"context"
	"crypto/tls"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/survey"
)

// settingsHook answers CONFIG GET in place of a server, and counts the requests.
type settingsHook struct {
	asked int
}

func (*settingsHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (*settingsHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (h *settingsHook) ProcessHook(redis.ProcessHook) redis.ProcessHook {
	return func(_ context.Context, cmd redis.Cmder) error {
		h.asked++
		cmd.(*redis.MapStringStringCmd).SetVal(map[string]string{"masteruser": "copier", "masterauth": "secret"})
		return nil
	}
}

func TestReadReplicationLogin_AsksOnlyIfSafeAndOfUse(t *testing.T) {
	t.Parallel()
	cluster := Group{Replicas: 1, Tag: "locks", Direct: true}
	for name, c := range map[string]struct {
		group          Group
		tls            *tls.Config
		tlsReplication string
		want           bool
	}{
		"everything is plain":                  {cluster, nil, "no", true},
		"everything uses TLS":                  {cluster, &tls.Config{}, "yes", true},
		"only replication uses TLS":            {cluster, nil, "yes", false},
		"the client verifies no certificate":   {cluster, &tls.Config{InsecureSkipVerify: true}, "yes", false},
		"the application's Dialer connects":    {Group{Replicas: 1, Tag: "locks"}, nil, "no", false},
		"there are no replicas":                {Group{Tag: "locks", Direct: true}, nil, "no", false},
		"the replicas are behind one endpoint": {Group{Replicas: 1, Direct: true}, nil, "no", false},
	} {
		server := new(settingsHook)
		client := redis.NewClient(&redis.Options{Network: "unix", Addr: t.TempDir() + "/unused"})
		client.AddHook(server)
		v := &surveyor{
			Server: &Server{Options: redis.Options{Password: "pw", TLSConfig: c.tls}, Group: &c.group},
			logins: make(map[string]replicationLogin),
		}
		v.readReplicationLogin(t.Context(), client, &survey.Server{Addr: "a:1", Config: map[string]string{"tls-replication": c.tlsReplication}})
		if _, known := v.logins["a:1"]; known != c.want || (server.asked > 0) != c.want {
			t.Errorf("%s: the login is known: %t after %d requests, want %t", name, known, server.asked, c.want)
		}
		_ = client.Close()
	}
}

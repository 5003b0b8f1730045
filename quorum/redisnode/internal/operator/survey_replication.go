package operator

import (
	"cmp"
	"context"
	"crypto/tls"
	"slices"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/survey"
)

// After a failover, the other servers have to log in to the new primary. An open replication link proves nothing about that: it
// leads to another server, and outlives a change of the password. So the survey tries each server's login on each of the others.

// A replicationLogin is a server's masteruser and masterauth.
type replicationLogin struct{ user, password string }

// readReplicationLogin records the login of a server whose settings have been read. It does not ask for a password that the survey
// could not try, or would expose.
func (v *surveyor) readReplicationLogin(ctx context.Context, client *redis.Client, from *survey.Server) {
	isOfUse := v.Group.Direct && v.Group.Replicas > 0 && v.hasLoginElsewhere()
	if !isOfUse || len(from.Config) == 0 || !protectsLikeReplication(v.Options.TLSConfig, from.Config) {
		return
	}
	user, userErr := client.ConfigGet(ctx, "masteruser").Result()
	if password, known := client.ConfigGet(ctx, "masterauth").Val()["masterauth"]; known && userErr == nil {
		if password == "" && from.Config["tls-replication"] == "yes" {
			return // the server may log in with its certificate, which the survey does not have
		}
		v.mu.Lock()
		defer v.mu.Unlock()
		v.logins[from.Addr] = replicationLogin{user["masteruser"], password}
	}
}

// protectsLikeReplication reports whether a client with the TLS settings c protects a password as well as a server with these settings
// does when it logs in to its primary. A server can replicate over TLS, and still have a plain port for clients.
func protectsLikeReplication(c *tls.Config, settings map[string]string) bool {
	return settings["tls-replication"] != "yes" || c != nil && !c.InsecureSkipVerify
}

// checkReplicationLogins sets Rejects for the servers of r. A login is sent only to a server that has accepted the lock's user and
// has the primary's replication ID, and so only where Redis would send it too.
func (v *surveyor) checkReplicationLogins(ctx context.Context, r *survey.Report) {
	servers := []*survey.Server{&r.Primary}
	for i := range r.Replicas {
		servers = append(servers, &r.Replicas[i])
	}
	id := r.Primary.Info["master_replid"]
	servers = slices.DeleteFunc(servers, func(s *survey.Server) bool { return id == "" || !s.HasLogin || s.Info["master_replid"] != id })
	var steps []func(context.Context)
	for _, target := range servers {
		steps = append(steps, func(ctx context.Context) {
			accepted := make(map[replicationLogin]bool)
			for _, from := range servers {
				login, known := v.logins[from.Addr]
				if !known || from == target {
					continue
				}
				if _, tried := accepted[login]; !tried {
					accepted[login] = v.acceptsLogin(ctx, target.Addr, login) && v.allowsSync(ctx, target, login)
				}
				if !accepted[login] {
					target.Rejects = append(target.Rejects, from.Addr)
				}
			}
		})
	}
	together(ctx, steps...)
}

// acceptsLogin begins a replica's handshake with the server at addr. It reports false only if the server refuses that.
func (v *surveyor) acceptsLogin(ctx context.Context, addr string, login replicationLogin) bool {
	handshake := []rightsCheck{{command: []any{"replconf"}}, {command: []any{"psync"}}} // without arguments, they do nothing
	switch {
	case login.password == "":
	case login.user == "":
		handshake = slices.Insert(handshake, 0, rightsCheck{command: []any{"auth", login.password}})
	default:
		handshake = slices.Insert(handshake, 0, rightsCheck{command: []any{"auth", login.user, login.password}})
	}
	var errs []error
	v.Group.Ask(&redis.Options{Addr: addr, TLSConfig: v.Options.TLSConfig}, func(client *redis.Client) { errs = send(ctx, client, handshake) })
	return !slices.ContainsFunc(errs, func(err error) bool {
		return slices.Contains([]string{"NOAUTH", "WRONGPASS", "NOPERM"}, v.Code(err)) || redis.HasErrorPrefix(err, "AUTH") || isUnknownCommand(err)
	})
}

// allowsSync reports false if the user of login is known to lack the permission for PSYNC on target. To try that command would start
// a synchronization.
func (v *surveyor) allowsSync(ctx context.Context, target *survey.Server, login replicationLogin) bool {
	var rights survey.Rights
	v.Group.Ask(v.replicaOptions(target.Addr), func(client *redis.Client) {
		if mayDryRun(ctx, client) {
			rights = rightsOf(ctx, client, cmp.Or(login.user, "default"), [][]any{{"psync", "?", -1}})
		}
	})
	target.KnowsReplicationRights = rights.Known
	return len(rights.Denied) == 0
}

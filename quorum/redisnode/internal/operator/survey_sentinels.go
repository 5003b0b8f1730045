package operator

import (
	"context"
	"math"
	"net"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/survey"
)

// askSentinels returns the view of each Sentinel that has named a primary.
func (v *surveyor) askSentinels(ctx context.Context) (views []survey.Sentinel) {
	for _, sentinel := range v.seen.Sentinels {
		if sentinel.Err == nil {
			views = append(views, survey.Sentinel{Addr: sentinel.Addr})
		}
	}
	var steps []func(context.Context)
	for i := range views {
		steps = append(steps, func(ctx context.Context) {
			v.Group.Ask(v.sentinelOptions(views[i].Addr), func(client *redis.Client) { v.readSentinel(ctx, client, &views[i]) })
		})
	}
	together(ctx, steps...)
	return views
}

// readSentinel fills in view. What the user may not ask stays unknown.
func (v *surveyor) readSentinel(ctx context.Context, client *redis.Client, view *survey.Sentinel) {
	name := v.Group.Sentinel.MasterName
	list := func(subcommand string) (instances []survey.Instance, err error) {
		reply := redis.NewMapStringStringSliceCmd(ctx, "SENTINEL", subcommand, name)
		err = client.Process(ctx, reply)
		for _, fields := range reply.Val() {
			instances = append(instances, parseInstance(fields))
		}
		return instances, err
	}
	master := redis.NewMapStringStringCmd(ctx, "SENTINEL", "MASTER", name)
	if client.Process(ctx, master) == nil {
		view.Primary, view.FailoverTimeout = new(parseInstance(master.Val())), milliseconds(master.Val()["failover-timeout"])
	}
	known := int(number(master.Val()["num-slaves"], math.MaxInt32))
	replicas, err := list("REPLICAS")
	view.Replicas, view.ListsReplicas = replicas, err == nil && len(replicas) >= known || view.Primary != nil && known == 0
	view.Peers, _ = list("SENTINELS") // SENTINEL CKQUORUM covers most of what the list shows
	vote := []any{"sentinel", "is-master-down-by-addr", "0.0.0.0", 0, 0, "*"}
	view.PeerRights = rightsOfSentinels(ctx, client, [][]any{vote})
}

func parseInstance(fields map[string]string) survey.Instance {
	return survey.Instance{
		Addr: net.JoinHostPort(fields["ip"], fields["port"]), Flags: strings.Split(fields["flags"], ","),
		SincePing: milliseconds(fields["last-ping-reply"]), SinceValidPing: milliseconds(fields["last-ok-ping-reply"]),
		HasInfo: fields["runid"] != "", SinceInfo: milliseconds(fields["info-refresh"]),
		SinceHello: milliseconds(fields["last-hello-message"]), HasPriorityZero: fields["slave-priority"] == "0",
	}
}

func milliseconds(text string) time.Duration { return duration(number(text, math.MaxInt64)) }

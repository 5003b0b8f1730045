package gateway

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"
)

// sections are the sections of the reply to INFO, in order.
var sections = []struct {
	name string
	// isDefault includes the section in the reply to INFO without arguments.
	isDefault bool
	write     func(g *Gateway, s Stats, line func(format string, args ...any))
}{
	{"server", true, (*Gateway).infoServer},
	{"clients", true, (*Gateway).infoClients},
	{"stats", true, (*Gateway).infoStats},
	{"locks", true, (*Gateway).infoLocks},
	{"commandstats", false, (*Gateway).infoCommands},
}

// info returns the reply to INFO.
func (g *Gateway) info(requested []string) string {
	stats := g.Stats()
	var text strings.Builder
	everything := slices.Contains(requested, "all") || slices.Contains(requested, "everything")
	isDefault := len(requested) == 0 || slices.Contains(requested, "default")
	for _, section := range sections {
		if !everything && (!isDefault || !section.isDefault) && !slices.Contains(requested, section.name) {
			continue
		}
		if text.Len() > 0 {
			text.WriteString("\r\n")
		}
		fmt.Fprintf(&text, "# %s\r\n", strings.ToUpper(section.name[:1])+section.name[1:])
		section.write(g, stats, func(format string, args ...any) { fmt.Fprintf(&text, format+"\r\n", args...) })
	}
	return text.String()
}

func (g *Gateway) infoServer(_ Stats, line func(string, ...any)) {
	up := time.Since(g.started)
	line("redis_version:%s", serverVersion)
	line("redis_mode:standalone")
	line("redlock_version:%s", g.cfg.version)
	line("redlock_mode:%s", g.cfg.mode)
	line("os:%s %s", runtime.GOOS, runtime.GOARCH)
	line("go_version:%s", runtime.Version())
	line("process_id:%d", os.Getpid())
	line("run_id:%s", g.runID)
	line("uptime_in_seconds:%d", int64(up.Seconds()))
	line("uptime_in_days:%d", int64(up.Hours()/24))
}

func (g *Gateway) infoClients(s Stats, line func(string, ...any)) {
	line("connected_clients:%d", s.Connections)
	line("maxclients:%d", g.cfg.conns)
	line("blocked_clients:%d", s.Blocked)
}

func (g *Gateway) infoStats(s Stats, line func(string, ...any)) {
	line("total_connections_received:%d", s.Connected+s.Refused)
	line("total_commands_processed:%d", s.Commands)
	line("rejected_connections:%d", s.Refused)
	line("evicted_clients:%d", s.CrowdedOut)
	line("acl_access_denied_auth:%d", s.LoginsFailed)
	line("acl_access_denied_cmd:%d", s.Unauthorised)
}

func (g *Gateway) infoLocks(s Stats, line func(string, ...any)) {
	l := g.locker.Stats()
	line("leases_known:%d", s.Leases)
	line("loads_under_way:%d", s.Loads)
	line("waiting:%d", l.Waiting)
	line("max_ttl_ms:%d", g.maxTTL.Milliseconds())
	for i, n := range l.Nodes {
		state := "up"
		switch {
		case n.Down:
			state = "down"
		case n.Quarantined:
			state = "quarantined"
		}
		line("node%d:name=%s,state=%s", i, n.Node, state)
	}
}

func (g *Gateway) infoCommands(s Stats, line func(string, ...any)) {
	for _, c := range s.ByCommand {
		each := 0.0
		if c.Calls > 0 {
			each = float64(c.Took.Microseconds()) / float64(c.Calls)
		}
		line("cmdstat_%s:calls=%d,usec=%d,usec_per_call=%.2f,rejected_calls=%d,failed_calls=%d",
			c.Name, c.Calls, c.Took.Microseconds(), each, c.Rejected, c.Failed)
	}
}

package fakeredis

import (
	"fmt"
	"strings"
	"time"
)

const version = "7.0.15"

// run returns the run ID of the server's current process. The caller holds mu.
func (s *Server) run() string { return digest(fmt.Sprint(s.name, " run ", s.runs)) }

// info returns the fields that tell one process from another, and those that describe the replicas.
func info(e *execution) Reply {
	s := e.server
	sections := map[string]string{
		"server": fmt.Sprintf("# Server\r\nredis_version:%s\r\nrun_id:%s\r\nuptime_in_seconds:%d\r\n",
			version, s.run(), int(time.Since(s.since).Seconds())),
		"persistence": s.persistenceSection(),
		"replication": fmt.Sprintf("# Replication\r\nrole:master\r\nmaster_replid:%s\r\nmaster_replid2:%s\r\n",
			digest(s.run()), strings.Repeat("0", 40)) + s.replicas.info(s.name),
		"stats": fmt.Sprintf("# Stats\r\nevicted_keys:%d\r\nsync_full:0\r\nsync_partial_ok:%d\r\n", s.evictions, s.replicas.returns),
	}
	if len(e.args) == 2 {
		return Bulk(sections[strings.ToLower(e.args[1])])
	}
	return Bulk(sections["server"] + "\r\n" + sections["stats"] + "\r\n" + sections["replication"])
}

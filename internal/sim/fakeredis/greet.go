package fakeredis

import (
	"fmt"
	"strconv"
	"strings"
)

// hello selects the version of the protocol. It has no other options.
func hello(e *execution) Reply {
	s := e.session
	if len(e.args) > 1 {
		n, err := strconv.Atoi(e.args[1])
		require(err == nil, "ERR Protocol version is not an integer or out of range")
		require(n == 2 || n == 3, "NOPROTO unsupported protocol version")
		if len(e.args) > 2 {
			return Fault(fmt.Sprintf("ERR Syntax error in HELLO option '%s'", e.args[2]))
		}
		s.protocol = n
	}
	return pairs{
		Bulk("server"), Bulk("redis"), Bulk("version"), Bulk(version), Bulk("proto"), Integer(s.protocol),
		Bulk("id"), Integer(s.conn.Number()), Bulk("mode"), Bulk("standalone"), Bulk("role"), Bulk("master"),
		Bulk("modules"),
		Array{},
	}
}

func ping(e *execution) Reply {
	require(len(e.args) <= 2, wrongNumber("ping"))
	switch {
	case e.session.isRESP2Subscriber():
		return Array{Bulk("pong"), Bulk(strings.Join(e.args[1:], ""))}
	case len(e.args) == 2:
		return Bulk(e.args[1])
	}
	return Status("PONG")
}

package lookup

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"
)

// Cluster servers are asked with CLUSTER SLOTS. CLUSTER SHARDS would need another permission, and some versions of Redis 7
// leave a shard's slots out of its reply after a failover.

// SlotReply converts the reply to CLUSTER SLOTS from the server at asked. Its Primary is the owner of slot.
func SlotReply(slots []redis.ClusterSlot, asked string, slot int) (Reply, error) {
	r, err := MapReply(slots, asked)
	if err != nil {
		return r, err
	}
	i := slices.IndexFunc(r.Slots, func(s redis.ClusterSlot) bool { return s.Start <= slot && slot <= s.End })
	if i < 0 {
		return Reply{}, ErrUnassigned
	}
	r.Primary, r.Slots = r.Slots[i].Nodes[0].Addr, nil
	return r, nil
}

// MapReply is like SlotReply, for a client that uses all slots. Its Primary is no address, but a text that is equal for servers
// that agree on the owners of all slots.
func MapReply(slots []redis.ClusterSlot, asked string) (Reply, error) {
	r := Reply{Epoch: NoEpoch, IDs: NodeIDs(slots)}
	r.Partial = len(r.IDs) == 0
	var invalid error
	for _, s := range slots {
		var nodes []redis.ClusterNode
		for i, node := range s.Nodes {
			host, port, _ := net.SplitHostPort(node.Addr) // go-redis has joined the two
			addr, err := clusterAddress(host, port, asked)
			if err != nil && i == 0 {
				invalid = err
				break // a replica must not take the place of the primary
			} else if err == nil {
				node.Addr = addr
				nodes, r.Peers = append(nodes, node), append(r.Peers, addr)
			}
		}
		if len(nodes) > 0 {
			r.Slots = append(r.Slots, redis.ClusterSlot{Start: s.Start, End: s.End, Nodes: nodes})
		}
	}
	if len(r.Slots) == 0 {
		return Reply{}, cmp.Or(invalid, ErrNoSlots)
	}
	slices.SortFunc(r.Slots, func(a, b redis.ClusterSlot) int { return cmp.Compare(a.Start, b.Start) })
	var owners strings.Builder
	for _, s := range r.Slots {
		fmt.Fprintf(&owners, "%d-%d=%s ", s.Start, s.End, cmp.Or(s.Nodes[0].ID, s.Nodes[0].Addr))
	}
	r.Primary, r.Peers = owners.String(), union(r.Peers)
	return r, nil
}

// NodeIDs returns the IDs of all servers in a reply to CLUSTER SLOTS.
func NodeIDs(slots []redis.ClusterSlot) (ids []string) {
	for _, s := range slots {
		for _, node := range s.Nodes {
			if node.ID != "" {
				ids = append(ids, node.ID)
			}
		}
	}
	return union(ids)
}

// movedTo returns the address in the error "MOVED slot host:port" of the server at asked.
func movedTo(reply, asked string) (string, error) {
	words := strings.Fields(reply)
	if len(words) < 3 || words[0] != "MOVED" || !strings.Contains(words[2], ":") {
		return "", errors.New("not a MOVED reply")
	}
	colon := strings.LastIndex(words[2], ":") // Redis writes IPv6 addresses without brackets
	return clusterAddress(strings.Trim(words[2][:colon], "[]"), words[2][colon+1:], asked)
}

// clusterAddress returns the address at which a client reaches a server that the server at asked has reported. An empty host
// and the port 0 stand for those of asked. So does a loopback address from another machine, as in go-redis.
func clusterAddress(host, port, asked string) (string, error) {
	askedHost, askedPort, _ := net.SplitHostPort(asked) // without a valid address, nothing is substituted
	if host == "" || net.ParseIP(host).IsLoopback() && askedHost != "" && !isThisMachine(askedHost) {
		host = askedHost
	}
	if port == "0" {
		port = askedPort
	}
	return joinAddress(host, port)
}

func isThisMachine(host string) bool {
	host = strings.ToLower(host)
	return net.ParseIP(host).IsLoopback() || host == "localhost" || strings.HasSuffix(host, ".docker.internal")
}

// Slot returns the Cluster slot of a hash tag: its CRC-16/XMODEM modulo 16384.
func Slot(tag string) int {
	var crc uint16
	for _, b := range []byte(tag) {
		crc ^= uint16(b) << 8
		for range 8 {
			crc = crc<<1 ^ crc>>15*0x1021
		}
	}
	return int(crc % 16384)
}

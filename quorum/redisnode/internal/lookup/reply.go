package lookup

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"unicode"

	"github.com/redis/go-redis/v9"
)

// NoEpoch is the Epoch of a reply from a Cluster server, or from a Sentinel that does not tell its epoch.
const NoEpoch = -1

// A Reply is what a Sentinel or a Cluster server knows about its installation.
type Reply struct {
	// Primary is the address of the primary.
	Primary string
	// Epoch is a Sentinel's configuration epoch, which each failover raises, or NoEpoch. Epochs of different installations
	// cannot be compared.
	Epoch int64
	// IDs identify the installation.
	IDs []string
	// Partial is true if IDs may share nothing with the reply of another server of the same installation, as with a Sentinel
	// that has not met the others yet.
	Partial bool
	// Peers are the addresses of other servers that can be asked.
	Peers []string
	// Slots is a Cluster server's map of slots.
	Slots []redis.ClusterSlot
}

// contradicts reports whether the two replies certainly come from different installations.
func (r *Reply) contradicts(other *Reply) bool {
	return !r.Partial && !other.Partial && !shareID(r.IDs, other.IDs)
}

func shareID(a, b []string) bool {
	return slices.ContainsFunc(a, func(id string) bool { return slices.Contains(b, id) })
}

// union returns the sorted strings of all lists, without duplicates.
func union(lists ...[]string) []string {
	all := slices.Concat(lists...)
	slices.Sort(all)
	return slices.Compact(all)
}

// joinAddress returns host:port for the parts that a server has reported. It refuses text that is no address, because
// addresses appear in errors and logs.
func joinAddress(host, port string) (string, error) {
	const maxLength = 300
	address := net.JoinHostPort(host, port)
	unfit := func(r rune) bool { return r > unicode.MaxASCII || !unicode.IsGraphic(r) || r == ' ' }
	if host == "" || host == "?" || port == "" || len(address) > maxLength || strings.ContainsFunc(address, unfit) {
		return "", fmt.Errorf("the server reports the invalid address %.80q", address)
	}
	return address, nil
}

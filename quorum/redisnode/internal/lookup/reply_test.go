package lookup

import (
	"errors"
	"slices"
	"testing"

	"github.com/redis/go-redis/v9"
)

func TestMovedTo_ReturnsAnAddressThatTheClientCanDial(t *testing.T) {
	for reply, want := range map[string]string{
		"MOVED 1 10.0.0.2:7000":    "10.0.0.2:7000",
		"MOVED 1 :7000":            "seed:7000",
		"MOVED 1 127.0.0.1:7000":   "seed:7000",
		"MOVED 1 redis-1:0":        "redis-1:6379",
		"MOVED 1 2001:db8::1:7000": "[2001:db8::1]:7000",
		"MOVED 1 ?:7000":           "",
		"MOVED 1 \x1b[2J:7000":     "",
		"MOVED 1":                  "",
		"ASK 1 10.0.0.2:7000":      "",
	} {
		if got, err := movedTo(reply, "seed:6379"); got != want || (err == nil) != (want != "") {
			t.Errorf("movedTo(%q) = %q, %v; want %q", reply, got, err, want)
		}
	}
}

func TestSlotReply_ReturnsPrimaryOfHashSlotAndAllClusterServers(t *testing.T) {
	slots := []redis.ClusterSlot{
		{Start: 200, End: 299, Nodes: []redis.ClusterNode{{ID: "c", Addr: "?:1"}, {ID: "d", Addr: "replica:1"}}},
		{Start: 0, End: 99, Nodes: []redis.ClusterNode{{ID: "a", Addr: ":7000"}, {ID: "b", Addr: "replica:2"}}},
	}
	r, err := SlotReply(slots, "seed:6379", 99)
	if err != nil || r.Primary != "seed:7000" || !slices.Equal(r.IDs, []string{"a", "b", "c", "d"}) ||
		!slices.Equal(r.Peers, []string{"replica:2", "seed:7000"}) {
		t.Errorf("got %+v and the error %v", r, err)
	}
	for _, slot := range []int{100, 200} { // no server owns slot 100, and the owner of slot 200 has no known address
		if _, err := SlotReply(slots, "seed:6379", slot); !errors.Is(err, ErrUnassigned) {
			t.Errorf("slot %d: got %v, want ErrUnassigned", slot, err)
		}
	}
	if _, err := SlotReply(nil, "seed:6379", 0); !errors.Is(err, ErrNoSlots) {
		t.Errorf("without slots: got %v, want ErrNoSlots", err)
	}
}

// Two replies are known to come from the same set of Sentinels if they share a Sentinel ID. SENTINEL SENTINELS omits the
// Sentinel that replies, so in a set of only two, the replies share an ID only if SENTINEL MYID is available. Without that
// command, the replies must still not be taken for replies from different sets.
func TestSentinelReply_PairOfSentinelsIsNotMistakenForSeparateDeploymentsWithoutMYID(t *testing.T) {
	reply := func(peer, ownID string) Reply {
		r, err := sentinelReply([]string{"primary", "6379"}, nil, []map[string]string{{"runid": peer, "ip": peer, "port": "1"}}, ownID)
		if err != nil || r.Primary != "primary:6379" || r.Epoch != NoEpoch || !slices.Equal(r.Peers, []string{peer + ":1"}) {
			t.Fatalf("got %+v and the error %v", r, err)
		}
		return r
	}
	if a, b := reply("b", "a"), reply("a", "b"); !shareID(a.IDs, b.IDs) {
		t.Errorf("with their own IDs, the replies %+v and %+v share no ID", a, b)
	}
	if a, b := reply("b", ""), reply("a", ""); a.contradicts(&b) {
		t.Errorf("without their own IDs, the replies %+v and %+v contradict each other", a, b)
	}
}

package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// A client of the last release and a client of the current version use the same servers. They run every case in the tables
// shared and inherited twice, swapping roles the second time. Both connect as the ACL user that the release documented.
func TestLastReleaseAndCurrentClients_InteroperateOnSameServers(t *testing.T) {
	s := newServers(t, quorumtest.LockNodes(t, 3), releasedUser)
	rounds := 1
	if testkit.FullRun() {
		rounds = 20
	}
	for round := range rounds {
		released, present := startReleased(t, s.addresses), startPresent(t, s.addresses)
		for _, pair := range [][2]*peer{{released, present}, {present, released}} {
			a, b := pair[0], pair[1]
			id := fmt.Sprint(a.name, round)
			each := func(subject string, test func(a, b *peer)) {
				t.Run(fmt.Sprintf("%s: %s and %s: %s", id, a.name, b.name, subject), func(t *testing.T) { test(a.in(t), b.in(t)) })
			}
			for _, subject := range slices.Sorted(maps.Keys(shared)) {
				each(subject, func(a, b *peer) { shared[subject](a, b, id) })
			}
			for _, subject := range slices.Sorted(maps.Keys(inherited)) {
				each(subject, func(a, b *peer) { inherited[subject].find(b, id, inherited[subject].leave(a, id)) })
			}
		}
	}
	s.checkDenials(t)
}

// Both versions see that a node is in quarantine after it has lost its data, and that it votes again after a bootstrap.
func TestLastReleaseAndCurrentClients_AgreeOnQuarantineAfterDataLoss(t *testing.T) {
	s := newServers(t, quorumtest.Fleet(t, 3), releasedUser)
	released, present := startReleased(t, s.addresses), startPresent(t, s.addresses)
	agree := func(want ...string) {
		t.Helper()
		for _, p := range []*peer{released, present} {
			if got := call[[]string](p, "Locks.Voting", None{}); !slices.Equal(got, want) {
				t.Errorf("%s sees %q, want %q", p.name, got, want)
			}
		}
	}
	for i, pair := range [][2]*peer{{released, present}, {present, released}} {
		a, b := pair[0], pair[1]
		call[None](a, "Locks.Bootstrap", None{})
		agree("voting", "voting", "voting")
		// The user has to exist from the start, because the clients reconnect by themselves, and a failed login counts as a denial.
		withUser := append([]string{"--user"}, userRules(t, releasedUser)...)
		testkit.Must(t, errors.Join(s.nodes[i].Kill(), s.nodes[i].RestartWith(t.Context(), withUser...)))
		call[Held](b, "Locks.Acquire", Prefix+"job")
		call[None](b, "Locks.Release", Prefix+"job")
		states := []string{"voting", "voting", "voting"}
		states[i] = "data-lost"
		agree(states...)
	}
	s.checkDenials(t)
}

// sharedServers are lock nodes, which the clients use as the documented user, and a data server.
type sharedServers struct {
	addresses Addresses
	nodes     []*redisserver.Server
}

func newServers(t *testing.T, nodes []*redisserver.Server, user string) *sharedServers {
	t.Helper()
	s := &sharedServers{nodes: nodes, addresses: Addresses{Data: "redis://" + quorumtest.RedisServer(t).Addr()}}
	for _, node := range nodes {
		addUser(t, node, user)
		s.addresses.Nodes = append(s.addresses.Nodes, "redis://locker:secret@"+node.Addr())
	}
	return s
}

// userRules returns the arguments of the ACL SETUSER command in the file named user.
func userRules(t *testing.T, user string) []string {
	t.Helper()
	command := strings.ReplaceAll(string(read(t, user)), ">PASSWORD", ">secret")
	return strings.Fields(strings.TrimPrefix(command, "ACL SETUSER"))
}

// addUser creates the Redis user that the file named user describes.
func addUser(t *testing.T, node *redisserver.Server, user string) {
	t.Helper()
	command := []any{"ACL", "SETUSER"}
	for _, word := range userRules(t, user) {
		command = append(command, word)
	}
	if err := connect(t, node.Addr()).Do(t.Context(), command...).Err(); err != nil {
		t.Fatal(err)
	}
}

func connect(t *testing.T, addr string) *redis.Client {
	t.Helper()
	client := redis.NewClient(&redis.Options{Addr: addr})
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// checkDenials fails the test if a node has denied a command.
func (s *sharedServers) checkDenials(t *testing.T) {
	t.Helper()
	for _, node := range s.nodes {
		denied, err := connect(t, node.Addr()).ACLLog(t.Context(), 10).Result()
		if err != nil {
			t.Fatal(err)
		}
		for _, entry := range denied {
			t.Errorf("the documented user lacks the permission for %s %s in %s", entry.Reason, entry.Object, entry.Context)
		}
	}
}

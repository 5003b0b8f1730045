//go:build unix

package e2e

import (
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/topology"
)

// To add a case, add a breakage to one of these lists, and run it with
//
//	REDLOCK_PROVE=1 go test ./cmd/redlock/internal/e2e -run 'TestProveDoctor_Predicts/.*/ITS_NAME'

func breakages(t *testing.T) []breakage {
	t.Helper()
	return slices.Concat(healthySetups(), missingPermissions(t), brokenServers(), brokenSentinels(), brokenElections(), brokenSuccessors(),
		brokenAtRunTime())
}

// These functions choose the servers to which a case sends its commands.
func primary(in *installation) servers      { return in.primary }
func replicas(in *installation) servers     { return in.replicas }
func firstReplica(in *installation) servers { return in.replicas[:1] }
func sentinels(in *installation) servers    { return in.sentinels }
func others(in *installation) servers       { return in.others }
func dataServers(in *installation) servers  { return in.data() }

// on returns a step that sends the commands to some servers.
func on(which func(*installation) servers, commands ...string) func(*installation) {
	return func(in *installation) {
		for _, command := range commands {
			in.send(which(in), command)
		}
	}
}

func inTurn(all ...func(*installation)) func(*installation) {
	return func(in *installation) {
		for _, step := range all {
			step(in)
		}
	}
}

func healthySetups() []breakage {
	return []breakage{
		{name: "healthy", setup: oneServer, survives: true},
		{name: "healthy", setup: threeServers, survives: true},
		{name: "healthy", setup: underSentinel(2), survives: true, quick: true},
		{name: "healthy, and a replica fails", setup: underSentinel(2), fails: crashReplica, survives: true},
		{name: "healthy", setup: underSentinel(1), survives: true},
		{name: "healthy, and the replica fails", setup: underSentinel(1), fails: crashReplica, note: "only one replica"},
		{name: "healthy", setup: onCluster(3), survives: true},
		{name: "healthy, and the replica fails", setup: onCluster(3), fails: crashReplica, note: "only one replica"},
		{name: "healthy, with users for everything", setup: underSentinel(2), breaks: inTurn(ownUsers, mayLookUpRights), survives: true},
		{name: "healthy, with one replica-priority 0", setup: underSentinel(2), breaks: on(firstReplica, "CONFIG SET replica-priority 0"), survives: true},
		{name: "healthy, with unlisted replicas", setup: underSentinel(2), breaks: on(replicas, "CONFIG SET replica-announced no"), survives: true},
		{name: "healthy, without SENTINEL REPLICAS", setup: underSentinel(2), breaks: withoutReplicaList, survives: true, note: "do not list"},
		{name: "healthy, without CLUSTER NODES", setup: onCluster(3), breaks: withoutClusterNodes, survives: true, note: "CLUSTER NODES"},
	}
}

var (
	// ownUsers gives the Sentinels and replication the users that Redis's manual recommends.
	ownUsers = inTurn(
		on(dataServers, "ACL SETUSER watcher on >pw &__sentinel__:hello +multi +slaveof +ping +exec +subscribe +config|rewrite +role "+
			"+publish +info +client|setname +client|kill +script|kill", "ACL SETUSER copier on >pw +psync +replconf +ping",
			"CONFIG SET masteruser copier masterauth pw"),
		on(sentinels, "SENTINEL SET m auth-user watcher auth-pass pw"), on(dataServers, "CLIENT KILL TYPE normal", "CLIENT KILL TYPE pubsub"))
	mayLookUpRights     = inTurn(on(dataServers, lookUpRights), on(sentinels, lookUpRights))
	withoutReplicaList  = on(sentinels, "ACL SETUSER locker -sentinel|replicas")
	withoutClusterNodes = func(in *installation) { in.send(in.cluster.Servers(), "ACL SETUSER locker -cluster|nodes") }
)

const lookUpRights = "ACL SETUSER locker +client|list +acl|dryrun"

// missingPermissions takes each documented command away from the lock's user.
func missingPermissions(t *testing.T) (cases []breakage) {
	t.Helper()
	needed := []string{"eval", "evalsha", "time", "get", "set", "del", "pttl", "pexpire", "hmget", "hset", "hdel", "info"}
	without := func(s setup, where string, which func(*installation) servers, command string) breakage {
		b := breakage{name: where + " -" + command, setup: s, breaks: on(which, "ACL SETUSER locker -"+command), cause: "+" + command}
		switch {
		case where == "all" && (command == "info" || command == "wait"):
			b.cause = "cannot run " + strings.ToUpper(command)
		case where == "server" && command == "info":
			b.cause = "the restart guard cannot run"
		}
		return b
	}
	var optional []string
	for _, found := range regexp.MustCompile(`\+(\S+)`).FindAllStringSubmatch(documentedUser(t), -1) {
		if command := found[1]; !slices.Contains(needed, command) {
			b := without(oneServer, "server", primary, command)
			b.cause, b.survives = "", true
			cases, optional = append(cases, b), append(optional, "-"+command)
		}
	}
	for _, command := range needed {
		cases = append(cases, without(oneServer, "server", primary, command), without(threeServers, "server", primary, command))
	}
	for _, command := range append(needed, "wait") {
		cases = append(cases, without(underSentinel(2), "all", dataServers, command),
			without(underSentinel(2), "replicas", replicas, command))
	}
	for _, command := range []string{"pexpire", "hset", "cluster|slots"} {
		cases = append(cases, without(onCluster(3), "replicas", replicas, command))
	}
	for i, b := range cases {
		cases[i].quick = b.setup.name == oneServer.name && b.name == "server -pexpire"
	}
	return append(cases, breakage{
		name: "replicas lack the optional commands", setup: underSentinel(2), survives: true,
		breaks: on(replicas, "ACL SETUSER locker "+strings.Join(optional, " ")),
	})
}

func brokenServers() []breakage {
	return []breakage{
		{name: "wrong password", setup: oneServer, breaks: on(primary, "ACL SETUSER locker resetpass >other"), cause: "WRONGPASS"},
		{name: "wrong password", setup: threeServers, breaks: on(primary, "ACL SETUSER locker resetpass >other"), cause: "WRONGPASS"},
		{name: "no access to the locks", setup: oneServer, breaks: on(primary, "ACL SETUSER locker resetkeys ~redlock:*"), cause: "~jobs:check"},
		{name: "no access to the tokens", setup: oneServer, breaks: on(primary, "ACL SETUSER locker resetkeys ~jobs:*"), cause: "fencing tokens"},
		{name: "memory is full", setup: oneServer, breaks: on(primary, "CONFIG SET maxmemory 1"), cause: "OOM"},
		{name: "min-replicas-to-write", setup: threeServers, breaks: on(primary, "CONFIG SET min-replicas-to-write 1"), cause: "NOREPLICAS"},
		{name: "one is down", setup: threeServers, breaks: crashPrimary, fails: func(in *installation) { in.crash(in.others[:1]) }, cause: "unavailable"},
		{
			name: "min-replicas-to-write, and a replica is down", setup: underSentinel(2), cause: "min-replicas-to-write demands more; missing: 127.0.0.1:",
			breaks: inTurn(on(dataServers, "CONFIG SET min-replicas-to-write 2"), crashReplica),
		},
	}
}

// brokenSentinels breaks each condition under which Sentinel notices a failure, elects a leader, and selects and promotes a replica.
func brokenSentinels() []breakage {
	s := underSentinel(2)
	reconnect := func(which func(*installation) servers) func(*installation) {
		return on(which, "CLIENT KILL TYPE normal", "CLIENT KILL TYPE pubsub")
	}
	newPassword := on(replicas, "ACL SETUSER default >other")
	lockOut := inTurn(newPassword, on(replicas, "ACL SETUSER default <"+adminPassword, "CLIENT KILL USER default SKIPME yes"))
	watcherLacks := func(rule string) func(*installation) {
		return inTurn(ownUsers, mayLookUpRights, on(replicas, "ACL SETUSER watcher "+rule))
	}
	return []breakage{
		{name: "auth-pass is wrong", setup: s, breaks: inTurn(on(sentinels, "SENTINEL SET m auth-pass old"), reconnect(dataServers)), cause: "cannot monitor the primary"},
		{name: "the replicas have another password", setup: s, breaks: lockOut, cause: "cannot promote the replica", quick: true},
		{name: "the replicas have another password, unlisted", setup: s, breaks: inTurn(withoutReplicaList, lockOut), cause: "have not logged in"},
		{name: "the link to the replicas is cut", setup: s, breaks: cutReplicas, cause: "cannot promote the replica"},
		{name: "the replicas announce a wrong port", setup: s, breaks: announceClosedPort, cause: "cannot reach the replica"},
		{name: "replica-priority 0", setup: s, breaks: on(replicas, "CONFIG SET replica-priority 0"), cause: "replica-priority 0"},
		{name: "the replicas are detached", setup: s, breaks: inTurn(on(replicas, "CONFIG SET masterauth "+outdatedPassword), on(primary, "CLIENT KILL TYPE replica")), cause: "refuses the masteruser and masterauth"},
		{name: "two Sentinels are down", setup: s, breaks: func(in *installation) { in.crash(in.sentinels[1:]) }, cause: "no quorum"},
		{name: "one Sentinel is down", setup: s, breaks: func(in *installation) { in.crash(in.sentinels[2:]) }, cause: "names no primary", survives: true},
		{name: "quorum 4", setup: s, breaks: on(sentinels, "SENTINEL SET m quorum 4"), cause: "no quorum"},
		{name: "sentinel-pass is wrong", setup: s, breaks: inTurn(on(sentinels, "SENTINEL CONFIG SET sentinel-pass old"), reconnect(sentinels)), cause: "no quorum"},
		{name: "the Sentinels may not vote", setup: s, cause: "+sentinel|is-master-down-by-addr", breaks: inTurn(mayLookUpRights,
			on(sentinels, "ACL SETUSER default -sentinel|is-master-down-by-addr"))},
		{name: "down-after-milliseconds is an hour", setup: s, breaks: on(sentinels, "SENTINEL SET m down-after-milliseconds 3600000"), cause: "down-after-milliseconds"},
		{name: "failover-timeout is 1 ms", setup: s, breaks: on(sentinels, "SENTINEL SET m failover-timeout 1"), cause: "failover-timeout", isRace: true},
		{name: "the Sentinels refuse the lock's user", setup: s, breaks: on(sentinels, "ACL SETUSER locker -sentinel|get-master-addr-by-name"), cause: "NOPERM"},
		{name: "SLAVEOF is disabled", setup: underSentinel(2, "--rename-command", "SLAVEOF", ""), cause: "SLAVEOF"},
		{name: "CONFIG is disabled", setup: underSentinel(2, "--rename-command", "CONFIG", ""), cause: "CONFIG"},
		{name: "Sentinel's user lacks SLAVEOF", setup: s, breaks: watcherLacks("-slaveof"), cause: "+slaveof"},
		{name: "Sentinel's user lacks CLIENT KILL", setup: s, breaks: watcherLacks("-client|kill"), cause: "+client|kill"},
		{name: "Sentinel's user lacks PING", setup: s, breaks: inTurn(ownUsers, on(replicas, "ACL SETUSER watcher -ping")), cause: "cannot promote the replica"},
		{name: "Sentinel's user lacks INFO", setup: s, breaks: inTurn(ownUsers, on(replicas, "ACL SETUSER watcher -info")), cause: "does not answer their INFO"},
		{name: "Sentinel's user lacks PUBLISH", setup: s, breaks: inTurn(ownUsers, on(dataServers, "ACL SETUSER watcher -publish")), survives: true},
		{
			name: "Sentinel's user lacks SLAVEOF, and doctor may not look", setup: s, breaks: inTurn(ownUsers, on(replicas, "ACL SETUSER watcher -slaveof")),
			note: "whether the Sentinels have the permissions",
		},
	}
}

func cutReplicas(in *installation) {
	for _, replica := range in.replicas {
		replica.Front.Hold(faultproxy.Both)
	}
}

// announceClosedPort makes the replicas announce ports that reset all connections, and the Sentinels forget the old ones.
func announceClosedPort(in *installation) {
	for _, replica := range in.replicas {
		in.send(servers{replica}, "CONFIG SET replica-announce-port "+in.closedPort())
		replica.Front.Retarget("")
		replica.Front.Reset()
	}
	in.send(in.primary, "CLIENT KILL TYPE replica")
}

// brokenElections breaks each condition under which a replica of a Cluster stands for election, and gets enough votes.
func brokenElections() []breakage {
	c := onCluster(3)
	crashOtherShard := func(in *installation) { in.crash(in.cluster.Shards[1]) }
	return []breakage{
		{name: "too few shards", setup: onCluster(1), cause: "too few shards"},
		{name: "too few shards", setup: onCluster(2), cause: "too few shards", quick: true},
		{name: "too few shards, and the primary is down", setup: onCluster(2), breaks: crashPrimary, fails: func(*installation) {}, cause: "too few shards"},
		{name: "another shard is down", setup: c, breaks: crashOtherShard, cause: "would get 1"},
		{name: "another shard is down, without CLUSTER NODES", setup: c, breaks: inTurn(withoutClusterNodes, crashOtherShard), cause: "would get 1"},
		{name: "cluster-replica-no-failover", setup: c, breaks: on(replicas, "CONFIG SET cluster-replica-no-failover yes"), cause: "cluster-replica-no-failover"},
		{name: "the replica is cut off from the bus", setup: c, breaks: func(in *installation) { in.cluster.SetBusCut(in.replicas[0], true) }, cause: "Cluster bus"},
		{name: "the voters' cluster-node-timeout is an hour", setup: c, breaks: on(others, "CONFIG SET cluster-node-timeout 3600000"), cause: "cluster-node-timeout"},
		{name: "the URL lists only the primary", setup: c, breaks: listOnlyPrimary, cause: "no working address"},
		{name: "the replica is down", setup: c, breaks: crashReplica, cause: "0 of 1 declared replicas"},
	}
}

func listOnlyPrimary(in *installation) {
	in.urls[0] = regexp.MustCompile(`addr=[^&]*&`).ReplaceAllString(in.urls[0], "")
}

// brokenSuccessors lets the failover succeed, and breaks the server that takes over.
func brokenSuccessors() []breakage {
	s, c := underSentinel(2), onCluster(3)
	return []breakage{
		{name: "the replicas lack the lock's user", setup: s, breaks: on(replicas, "ACL DELUSER locker"), cause: "WRONGPASS"},
		{name: "the replica lacks the lock's user", setup: c, breaks: on(replicas, "ACL DELUSER locker"), cause: "WRONGPASS"},
		{name: "the replicas deny the locks' keys", setup: s, breaks: on(replicas, "ACL SETUSER locker resetkeys ~redlock:*"), cause: "~jobs:check"},
		{name: "the replicas deny the library's keys", setup: s, breaks: on(replicas, "ACL SETUSER locker resetkeys ~jobs:*"), cause: "~redlock:meta"},
		{name: "clients cannot reach the replica", setup: c, breaks: cutReplicas, cause: "cannot reach the replica"},
		{name: "the replicas have no memory", setup: s, breaks: on(replicas, "CONFIG SET maxmemory 1"), cause: "maxmemory is 1"},
		{name: "the replicas have min-replicas-to-write 2", setup: s, breaks: on(replicas, "CONFIG SET min-replicas-to-write 2"), cause: "min-replicas-to-write is 2"},
		{name: "the replica has min-replicas-to-write 1", setup: c, breaks: on(replicas, "CONFIG SET min-replicas-to-write 1"), cause: "min-replicas-to-write is 1"},
		{name: "masterauth is outdated", setup: s, breaks: on(replicas, "CONFIG SET masterauth "+outdatedPassword), cause: "refuses the masteruser and masterauth"},
		{name: "the replicas lack masteruser", setup: s, breaks: inTurn(ownUsers, on(replicas, "ACL DELUSER copier")), cause: "refuses the masteruser and masterauth"},
		{name: "masteruser lacks PSYNC", setup: s, breaks: inTurn(ownUsers, mayLookUpRights, on(replicas, "ACL SETUSER copier -psync -sync")), cause: "refuses the masteruser"},
		{
			name: "the replica has no host name to announce", setup: c, cause: "cannot reach the replica",
			breaks: func(in *installation) {
				in.send(slices.DeleteFunc(in.cluster.Servers(), func(s *topology.Server) bool { return s == in.replicas[0] }), "CONFIG SET cluster-announce-hostname localhost")
				in.send(in.cluster.Servers(), "CONFIG SET cluster-preferred-endpoint-type hostname")
			},
		},
		{name: "the primary lacks masterauth", setup: s, breaks: on(primary, `CONFIG SET masterauth ""`), cause: "refuses the masteruser and masterauth", survives: true},
		{name: "one of two replicas is down", setup: s, breaks: crashReplica, cause: "1 of 2 declared replicas"},
	}
}

// closedPort returns a port that resets all connections.
func (in *installation) closedPort() string {
	closed := must(faultproxy.Start("", 1))
	in.t.Cleanup(func() { _ = closed.Close() })
	_, port, err := net.SplitHostPort(closed.Addr())
	testkit.Must(in.t, err)
	return port
}

// brokenAtRunTime has mistakes that an operator's command or a server's surroundings make in a running installation.
func brokenAtRunTime() []breakage {
	s, c := underSentinel(2), onCluster(3)
	return []breakage{
		{name: "the replica cannot save", setup: c, breaks: failSnapshots, cause: "cannot save to its disk"},
		{name: "Sentinel's user lacks EXEC", setup: s, breaks: inTurn(ownUsers, mayLookUpRights, on(replicas, "ACL SETUSER watcher -exec")), cause: "+exec"},
		// No command of Sentinel reveals this setting.
		{name: "the Sentinels rename SLAVEOF", setup: s, breaks: on(sentinels, "SENTINEL SET m rename-command SLAVEOF FOLLOW"), note: "rename-command"},
		{name: "two Sentinels use another name", setup: s, breaks: monitorUnderAnotherName, cause: "names no primary"},
		{name: "the replicas allow only reads", setup: s, breaks: on(replicas, "ACL SETUSER locker resetkeys %R~*"), cause: "jobs:check"},
		{name: "the voters have forgotten the replica", setup: c, breaks: forgetReplica, cause: "do not know the replica"},
		{name: "the Sentinels announce a wrong port", setup: s, breaks: announceClosedSentinelPort, cause: "at the addresses that they announce"},
		{name: "the replicas are chained", setup: s, breaks: chainReplicas, cause: "replicas of their own", survives: true},
		{name: "the replica has no free connection", setup: c, breaks: on(replicas, "CONFIG SET maxclients 1"), cause: "max number of clients"},
		{name: "the replica has paused writes", setup: c, breaks: on(replicas, "CLIENT PAUSE 3600000 WRITE"), cause: "too few replicas have confirmed"},
	}
}

// failSnapshots puts a directory in the place of the replicas' snapshots, so that saving fails as it does on a full disk.
func failSnapshots(in *installation) {
	ctx := in.t.Context()
	for _, replica := range in.replicas {
		dump := filepath.Join(must(replica.Client.ConfigGet(ctx, "dir").Result())["dir"], "dump.rdb")
		testkit.Must(in.t, os.RemoveAll(dump))
		testkit.Must(in.t, os.Mkdir(dump, 0o700))
		testkit.Must(in.t, replica.Do(ctx, "CONFIG", "SET", "save", "3600 1", "replica-ignore-disk-write-errors", "yes"))
	}
	in.send(in.replicas, "BGSAVE")
}

func monitorUnderAnotherName(in *installation) {
	address := strings.Replace(in.primary[0].AnnouncedAddr(), ":", " ", 1)
	on(func(in *installation) servers { return in.sentinels[1:] },
		"SENTINEL REMOVE m", "SENTINEL MONITOR other "+address+" 2", "SENTINEL SET other auth-pass "+adminPassword)(in)
}

func forgetReplica(in *installation) {
	in.send(in.others, "CLUSTER FORGET "+must(in.replicas[0].Client.Do(in.t.Context(), "CLUSTER", "MYID").Text()))
}

func announceClosedSentinelPort(in *installation) {
	for _, sentinel := range in.sentinels {
		in.send(servers{sentinel}, "SENTINEL CONFIG SET announce-port "+in.closedPort())
	}
}

func chainReplicas(in *installation) {
	in.send(in.replicas[1:], "REPLICAOF "+strings.Replace(in.replicas[0].AnnouncedAddr(), ":", " ", 1))
}

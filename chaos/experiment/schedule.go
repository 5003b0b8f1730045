package experiment

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// A FaultKind is a way in which a node, a link or a client fails. Not every [Cluster] supports every kind; chaos.Run
// returns [ErrUnsupported] for unsupported kinds.
type FaultKind string

// The kinds of faults. A node that is restarted "with its data" has what it had when it stopped.
const (
	// Faults of a node.
	Kill      FaultKind = "kill"       // the process is killed, and restarted with its data
	KillWiped FaultKind = "kill-wiped" // the process is killed, and restarted without data
	Wipe      FaultKind = "wipe"       // all data is deleted while the node runs
	RollBack  FaultKind = "roll-back"  // at the end of the fault, restarted with the data it had at the beginning
	StandIn   FaultKind = "stand-in"   // at the end of the fault, replaced by a server with the data from its start
	Pause     FaultKind = "pause"      // the process is frozen; when it resumes, it handles the requests that arrived
	ClockRate FaultKind = "clock-rate" // the clock runs at rate Amount
	ClockStep FaultKind = "clock-step" // the clock jumps by By
	// The process is shut down cleanly, and restarted with or without its data.
	Shutdown      FaultKind = "shutdown"
	ShutdownWiped FaultKind = "shutdown-wiped"
	// The process dies because the system has no memory or disk space left, and is restarted with its data.
	KillByMemory FaultKind = "oom-kill"
	FullDisk     FaultKind = "full-disk"
	// The node answers writes with OOM, refuses new connections, sleeps, or runs an endless script and answers BUSY.
	RefuseWrites FaultKind = "out-of-memory"
	MaxClients   FaultKind = "max-clients"
	Sleep        FaultKind = "debug-sleep"
	SlowCommand  FaultKind = "slow-command"
	// The node deletes its cached scripts, closes all connections, or is removed from its network.
	FlushScripts    FaultKind = "script-flush"
	KillConnections FaultKind = "client-kill"
	Disconnect      FaultKind = "disconnect"
	// The share Amount of the node's announcements is silently lost.
	LoseAnnouncements FaultKind = "lose-announcements"

	// Faults of a [Replicated] node. Each begins in the same way: replication stalls for By, and then the replica is
	// promoted without the writes of that time. For counts from the promotion. A client's connections are reset when its
	// endpoint moves to another server.
	//
	// Failover: all endpoints move to the promoted server, and the old primary is killed. At the end,
	// the old primary restarts as its replica.
	Failover FaultKind = "failover"
	// SplitBrain: the old primary keeps running, and the clients 1, 3, 5 and so on ("c2", "c4", "c6") keep using it. At
	// the end, their endpoints move too, and the old primary becomes the replica.
	SplitBrain FaultKind = "split-brain"
	// Failback: the old primary keeps running, and all endpoints move to the promoted server. At the end, the promotion is
	// undone: they move back to the old primary, which has none of the writes since, and the other is its replica again.
	Failback FaultKind = "failback"

	// SlotMigration is the fault of a [Sharded] node. Its slot starts to migrate to the other shard, and half of the keys
	// are moved. At the end, the remaining keys are moved and the slot changes its owner.
	SlotMigration FaultKind = "slot-migration"

	// SentinelFailover is the fault of a [Sentinel] node. One replica is cut off from the primary. After By, the
	// Sentinels are told to promote that replica, and the primary is killed as soon as they have done so. For counts from
	// when all Sentinels name the new primary. At the end, the old primary restarts as a replica.
	SentinelFailover FaultKind = "sentinel-failover"

	// Faults of the link between a node and one or all clients.
	Delay     FaultKind = "delay"      // each direction takes By longer, plus up to By of jitter
	SlowReply FaultKind = "slow-reply" // replies take By longer, plus up to By of jitter
	Stall     FaultKind = "stall"      // messages in both directions are delayed until the end of the fault
	CutAsks   FaultKind = "cut-asks"   // requests are held until the end of the fault, replies pass
	CutReply  FaultKind = "cut-reply"  // requests pass, replies are held until the end of the fault
	Cut       FaultKind = "cut"        // requests and replies are held until the end of the fault
	Reset     FaultKind = "reset"      // connections are reset
	DropReply FaultKind = "drop-reply" // operations are carried out, but their replies are lost
	Lose      FaultKind = "lose"       // the share Amount of packets is lost, and retransmitted later
	Duplicate FaultKind = "duplicate"  // requests arrive a second time, up to 1.5 times By later
	// The connection on which the client receives announcements is reset.
	CutSubscriber FaultKind = "cut-subscriber"

	// Faults of a client.
	StopClient    FaultKind = "stop-client"    // the process is frozen while its clock keeps running
	KillClient    FaultKind = "kill-client"    // the process is killed, and another one takes its place
	SuspendClient FaultKind = "suspend-client" // the machine sleeps: Go's monotonic clock stands still
	ClientRate    FaultKind = "client-rate"    // the clock runs at rate Amount
	OtherNodes    FaultKind = "other-nodes"    // the client is misconfigured: it uses only Nodes
)

// A Fault is one entry of a [Schedule]: what fails, when, and for how long.
type Fault struct {
	Kind FaultKind `json:"kind"`
	// At is when the fault starts, on the run's clock. If On is set, the fault is reactive: it starts at the first
	// event of that kind after At, and hits the client of that event. A reactive fault of nodes that also lists
	// Clients waits for an event of one of those clients.
	At time.Duration `json:"at"`
	On Kind          `json:"on,omitempty"`
	// AwaitGrant postpones a fault that is not reactive until any client acquires a lock, for at most this long. The fault
	// keeps its victims. [CutReply] waits for a release instead, so that it holds back the reply to the next grant.
	AwaitGrant time.Duration `json:"await_grant,omitempty"`
	// LoseGrant prolongs the stall of replication before a promotion, for at most this long, so that the promotion loses a
	// grant: until the replica's copies of earlier locks have expired, and a client has then acquired one of the load's locks.
	LoseGrant time.Duration `json:"lose_grant,omitempty"`
	// For is how long the fault lasts. Default: until the scenario's For. Faults that are over at once, such as
	// [Wipe], ignore it.
	For time.Duration `json:"for,omitempty"`
	// Nodes and Clients are the victims, numbered from 0. For faults of a link, empty Clients means all clients.
	Nodes   []int `json:"nodes,omitempty"`
	Clients []int `json:"clients,omitempty"`
	// By and Amount are the strength of the fault, see [FaultKind].
	By     time.Duration `json:"by,omitempty"`
	Amount float64       `json:"amount,omitempty"`
}

// A Schedule lists the faults of a run.
type Schedule []Fault

// A Target is the type of victim of a fault: a node, a link or a client.
type Target uint8

// The targets of faults.
const (
	TargetNodes Target = iota + 1
	TargetLinks
	TargetClients
)

// Target returns the type of victim of this kind of fault, or 0 if the kind is unknown.
func (k FaultKind) Target() Target {
	switch k {
	case Kill, KillWiped, Wipe, RollBack, StandIn, Pause, ClockRate, ClockStep, LoseAnnouncements,
		Shutdown, ShutdownWiped, KillByMemory, FullDisk, RefuseWrites, MaxClients, Sleep, SlowCommand,
		FlushScripts, KillConnections, Disconnect, Failover, SplitBrain, Failback, SlotMigration, SentinelFailover:
		return TargetNodes
	case Delay, SlowReply, Stall, CutAsks, CutReply, Cut, Reset, DropReply, Duplicate, CutSubscriber, Lose:
		return TargetLinks
	case StopClient, KillClient, SuspendClient, ClientRate, OtherNodes:
		return TargetClients
	}
	return 0
}

// A Victim is a node, a client, or the link between them, by their numbers. A number that does not apply is -1.
type Victim struct{ Client, Node int }

// Victims returns the victims of the fault in a run with the given number of clients. A [Cluster] injects the fault once
// for each victim.
func (f Fault) Victims(clients int) []Victim {
	if f.Kind.Target() == TargetLinks && len(f.Clients) == 0 {
		for client := range clients {
			f.Clients = append(f.Clients, client)
		}
	}
	return f.namedVictims()
}

// namedVictims returns the victims that the fault names. If it hits the links of all clients, these have no number.
func (f Fault) namedVictims() []Victim {
	clients, nodes := f.Clients, f.Nodes
	if f.Kind.Target() == TargetNodes || len(clients) == 0 {
		clients = []int{-1}
	}
	if f.Kind.Target() == TargetClients {
		nodes = []int{-1}
	}
	var list []Victim
	for _, client := range clients {
		for _, node := range nodes {
			list = append(list, Victim{Client: client, Node: node})
		}
	}
	return list
}

// validate checks the fault for a run with that many nodes and clients.
func (f Fault) validate(nodeCount, clientCount int) error {
	switch {
	case f.Kind.Target() == 0:
		return errors.New("unknown kind of fault")
	case f.At < 0 || f.For < 0:
		return fmt.Errorf("it begins at %v and lasts %v: neither may be negative", f.At, f.For)
	case (f.Kind == ClockRate || f.Kind == ClientRate) && f.Amount <= 0:
		return fmt.Errorf("rate %v is not positive", f.Amount)
	case (f.Kind == LoseAnnouncements || f.Kind == Lose) && (f.Amount <= 0 || f.Amount > 1):
		return fmt.Errorf("share %v: want more than 0, and 1 at most", f.Amount)
	}
	return f.validateVictims(nodeCount, clientCount)
}

func (f Fault) validateVictims(nodeCount, clientCount int) error {
	target := f.Kind.Target()
	switch {
	case (target != TargetClients || f.Kind == OtherNodes) && len(f.Nodes) == 0:
		return errors.New("it names no node")
	case target == TargetClients && len(f.Clients) == 0 && f.On == "":
		return errors.New("it names no client")
	case outside(f.Nodes, nodeCount):
		return fmt.Errorf("nodes %v: there are %d, from 0 on", f.Nodes, nodeCount)
	case outside(f.Clients, clientCount):
		return fmt.Errorf("clients %v: there are %d, from 0 on", f.Clients, clientCount)
	}
	return nil
}

func outside(list []int, count int) bool {
	return slices.ContainsFunc(list, func(i int) bool { return i < 0 || i >= count })
}

// String describes the fault in one line, such as "2s for 1s: pause of nodes [0 3]".
func (f Fault) String() string {
	text := sentence(f.At.String())
	text.addIf(f.On != "", " or later, on the next %q", f.On)
	text.addIf(f.For > 0, " for %v", f.For)
	text += ": " + sentence(f.Kind)
	text.addIf(len(f.Nodes) > 0, " of nodes %v", f.Nodes)
	text.addIf(len(f.Clients) > 0, " of clients %v", f.Clients)
	text.addIf(f.By != 0, " by %v", f.By)
	text.addIf(f.Amount != 0, " at %v", f.Amount)
	return string(text)
}

package progress

import (
	"maps"
	"slices"
	"strings"
)

// A fault is a harm with its targets.
type fault struct {
	name string
	harm harm
	// servers are the indexes of the impaired servers.
	servers []int
	// oneClient is true if only the first client is affected.
	oneClient bool
	// crowd is the number of clients that join for as long as the fault lasts.
	crowd int
	// onlyCrowd is true if only the clients that have joined are affected.
	onlyCrowd bool
	// like is the fault with which the run has to be about as good. It is nil if the fault need not be tolerated.
	like *fault
	// onKeys is true if the harm is one of keyHarms.
	onKeys bool
}

var healthy = fault{name: "healthy"}

// crowdSize makes 200 clients in all.
const crowdSize = 200 - seats

// spares reports whether the lane is not judged during the fault, because its own keys are unusable.
func (f fault) spares(lane string) bool { return f.onKeys && strings.HasPrefix(lane, "home") }

func (f fault) begin(w *world) (heal func()) {
	var heals []func()
	for i := range f.crowd {
		heals = append(heals, w.addClient(seats+i).shutDown)
	}
	victims := w.clients
	if f.oneClient {
		victims = victims[:1]
	} else if f.onlyCrowd {
		victims = victims[seats:]
	}
	for _, server := range f.servers {
		heals = append(heals, f.harm(w, server, victims))
	}
	return func() {
		for _, heal := range heals {
			heal()
		}
	}
}

// with returns a copy of f for each harm. f's name becomes the prefix of theirs.
func (f fault) with(some ...harms) (list []fault) {
	for _, h := range some {
		for _, name := range slices.Sorted(maps.Keys(h)) {
			one := f
			one.name, one.harm = f.name+name, h[name]
			list = append(list, one)
		}
	}
	return list
}

// faultsOf returns the cases of a row. There are none if the workload does not belong on the topology.
func faultsOf(top topology, load workload) []fault {
	var list []fault
	switch {
	case load.streams != (top.nodes == 0), load.data && (top.nodes > 3 || top.distance > 0), top.distance > 0 && !load.contends:
		return nil
	case top.replicas > 0 && top.nodes > 1:
		list = minority(top).with(replicaHarms)
	case top.replicas > 0:
		list = fault{servers: []int{0}, like: &healthy}.with(replicaHarms)
	case top.distance > 0:
		list = distantFaults(top, load)
	case top.nodes > 3:
		one := minority(top)
		one.name, one.oneClient = "one:", true
		list = slices.Concat(one.with(linkHarms.only("cut")), minority(top).with(
			linkHarms.only("slow400", "jitter", "cut-replies", "flapping"), serverHarms.only("frozen", "emptied", "stutter", "loading")))
	case top.nodes > 1:
		list = faultsOfThree(top, load)
	default:
		list = faultsOfOne(top, load)
	}
	return append(list, fault{name: "none", like: &healthy})
}

// minority impairs as many nodes as the lock tolerates. The run has to be as good as if they were dead.
func minority(top topology) fault {
	servers := []int{0, 1}[:top.nodes/2]
	return fault{servers: servers, like: &fault{name: "dead", harm: dead, servers: servers}}
}

func faultsOfThree(top topology, load workload) []fault {
	first, all, one := minority(top), []int{0, 1, 2}, minority(top)
	one.name, one.oneClient = "one:", true
	ofOne := linkHarms
	if !load.contends { // the clients hardly affect each other
		ofOne = linkHarms.only("cut", "slow400")
	}
	restarted := harms{"frozen": afterRestart(frozen), "slow400": afterRestart(linkHarms["slow400"]), "full": afterRestart(serverHarms["full"])}
	return slices.Concat(
		first.with(linkHarms, serverHarms, harms{"two-crashes": twoCrashes}),
		one.with(ofOne),
		fault{name: "all:", servers: all, like: &healthy, onKeys: true}.with(keyHarms),
		fault{name: "all:", servers: all, like: &healthy}.with(linkHarms.only("idle-drop")),
		fault{name: "all:", servers: all}.with(serverHarms.only("frozen", "emptied"), linkHarms.only("proxy-restarts")),
		fault{name: "restart:", servers: first.servers, like: &fault{name: "restart:dead", harm: afterRestart(dead), servers: first.servers}}.with(restarted),
		fault{servers: first.servers}.with(clientHarms),
		strandedClients(load),
	)
}

// strandedClients returns a fault in which more clients join, but reach only the first node. They keep writing to that node, and
// never get the lock. The others have to do as well as if those clients reached no node.
func strandedClients(load workload) []fault {
	if !load.contends {
		return nil
	}
	isolated := fault{name: "isolated", harm: linkHarms["cut"], servers: []int{0, 1, 2}, crowd: 2 * seats, onlyCrowd: true}
	stranded := isolated
	stranded.name, stranded.servers, stranded.like = "stranded", []int{1, 2}, &isolated
	return []fault{stranded}
}

// faultsOfOne returns the faults of a single server. It has to recover from all of them, and to tolerate a bad key. The lock also
// has to tolerate dropped connections, which it replaces itself.
func faultsOfOne(top topology, load workload) []fault {
	server := fault{servers: []int{0}}
	if load.data {
		server = fault{name: "data:", servers: []int{top.nodes}}
	}
	list := slices.Concat(server.with(linkHarms, serverHarms), fault{servers: server.servers}.with(clientHarms))
	for i, f := range list {
		if f.name == "idle-drop" || f.name == "forgotten" {
			list[i].like = &healthy
		}
	}
	if load.streams { // miniredis cannot be frozen, and the queue has neither channels nor keys for each lane
		unfit := []string{"data:frozen", "data:stutter", "data:no-publish", "data:no-subscribe"}
		return append(slices.DeleteFunc(list, func(f fault) bool { return slices.Contains(unfit, f.name) }), server.with(queueHarms)...)
	}
	server.like, server.onKeys = &healthy, true
	return append(list, server.with(keyHarms)...)
}

// distantFaults returns the faults of distant nodes. A crowd has to get the lock about as often as four clients do.
func distantFaults(top topology, load workload) []fault {
	first := minority(top)
	list := first.with(linkHarms.only("slow400"), serverHarms.only("frozen"))
	if load.name == "lock" { // a crowd takes as long as fifty other cases
		first.name, first.crowd = "crowd:", crowdSize
		list = slices.Concat(list, first.with(serverHarms.only("dead")), []fault{{name: "crowd", crowd: crowdSize, like: &healthy}})
	}
	return list
}

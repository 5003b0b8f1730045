package exceptions

import (
	"time"

	"github.com/quorumlock/quorumlock/internal/sim/rng"
	"github.com/quorumlock/quorumlock/redlock"
)

// A Profile generates a run from a seed.
type Profile struct {
	Name string
	// covers has the events of [Report.Counts] that must occur on average once per seed.
	covers []string
	// length is the virtual time for which the actors run.
	length time.Duration
	setUp  func(w *world, r *rng.Rand)
}

// WithoutTokens returns the profile under another name, with gateways whose Lockers have the default WithoutToken.
func (p Profile) WithoutTokens(name string) Profile {
	setUp := p.setUp
	p.Name, p.setUp = name, func(w *world, r *rng.Rand) {
		w.tokenless = true
		setUp(w, r)
	}
	return p
}

// Profiles returns all profiles but [Libraries].
func Profiles() []Profile {
	takeovers := []string{"takeovers", "tokens", "promises in quarantine", "openings after a loss"}
	commands := []string{"promises", "successful commands", "openings after a loss"}
	locks := Profile{"gateway", takeovers, 25 * time.Second, func(w *world, r *rng.Rand) { setUpCommands(w, r, 1) }}
	slots := Profile{"slots", []string{"takeovers", "promises in quarantine"}, 20 * time.Second, func(w *world, r *rng.Rand) { setUpCommands(w, r, 2) }}
	return []Profile{
		locks, slots, locks.WithoutTokens("tokenless-locks"), slots.WithoutTokens("tokenless-permits"),
		{"recover", takeovers, 25 * time.Second, setUpRecover},
		{"holds", []string{"holds", "openings after a loss"}, 40 * time.Second, setUpHolds},
		{"restart", []string{"promises", "read-only commands", "openings"}, 25 * time.Second, setUpRestart},
		{"lower", commands, 40 * time.Second, setUpLower},
		{"reconfigure", []string{"promises", "reconfigurations", "openings"}, 40 * time.Second, setUpReconfigure},
	}
}

// Libraries returns the profile in which lock libraries use the gateway. Only the tests of package gateway can provide
// scripts without the libraries' source code.
func Libraries(scripts Scripts) Profile {
	covers := []string{"takeovers", "openings after a loss"}
	return Profile{"libraries", covers, 25 * time.Second, func(w *world, r *rng.Rand) {
		frontends := w.startGateways(r, 1)
		for _, o := range w.newOwners(2, 1) {
			o.play(libraryOwner{gatewayOwner{o, frontends}, scripts})
		}
	}}
}

// startFleet chooses a guard policy and the faults that it allows, and starts the nodes. sameMaxTTL is true if all lock clients
// will have the same MaxTTL.
func (w *world) startFleet(r *rng.Rand, nodes int, sameMaxTTL bool, policies ...redlock.GuardPolicy) {
	w.policy = oneOf(r, policies...)
	appendOnly := r.Share(0.5)
	w.losses = []loss{nothingLost}
	if !appendOnly || w.policy != redlock.GuardTrustPersistence {
		w.losses = append(w.losses, lastSnapshot, lastSnapshot, lastSnapshot, lastSnapshot, olderSnapshot)
	}
	if sameMaxTTL {
		w.losses = append(w.losses, empty)
	}
	if sameMaxTTL && w.policy == redlock.GuardStrict {
		w.losses = append(w.losses, flushed)
	}
	w.start(nodes, nodes, appendOnly)
}

// injectRollbacks starts the faults of the profiles for takeovers. Either most crashes follow the holders' calls, or none do.
func (w *world) injectRollbacks(r *rng.Rand, permits int) {
	if r.Share(0.2) {
		w.injectFaults(shortTTL)
		return
	}
	w.forgottenKeeps, w.forgottenReleases = 0.3, 0.2
	if permits > 1 { // a forgotten release leaves a key in a slot that its owner may no longer have
		w.forgottenKeeps, w.forgottenReleases = 0.02, 0.8
	}
	w.injectFaults(4 * longTTL)
}

// newOwners returns n owners of a lock with that many permits.
func (w *world) newOwners(n, permits int) (owners []*owner) {
	for _, name := range []string{"ann", "bob", "cyd"}[:n] {
		owners = append(owners, &owner{world: w, name: name, permits: permits})
	}
	return owners
}

// startGateways starts the nodes, their faults, and two gateways, which may have different MaxTTLs.
func (w *world) startGateways(r *rng.Rand, permits int) []*frontend {
	second := oneOf(r, longTTL, longTTL, shortTTL)
	w.startFleet(r, oneOf(r, 1, 3, 3), second == longTTL, redlock.GuardDefault, redlock.GuardStrict)
	w.judge.note("the gateways have the MaxTTLs %v and %v", longTTL, second)
	w.injectRollbacks(r, permits)
	return []*frontend{w.newFrontend(r, 0, longTTL), w.newFrontend(r, 1, second)}
}

// setUpCommands lets owners use the gateway's own commands. With several permits, all, some or none of them ask for their slot.
func setUpCommands(w *world, r *rng.Rand, permits int) {
	frontends, share := w.startGateways(r, permits), oneOf(r, 0, 0.5, 1)
	for _, o := range w.newOwners(permits+1, permits) {
		o.play(&commandOwner{gatewayOwner: gatewayOwner{o, frontends}, asksForSlot: permits > 1 && r.Share(share)})
	}
}

// startLockers starts the lock clients, and owners who use them. Client 0 has the long MaxTTL, and the others the given one.
func (w *world) startLockers(r *rng.Rand, owners, permits int, maxTTL time.Duration) *lockerSet {
	lockers := new(lockerSet)
	w.restartClient(r, lockers, 0, longTTL)
	for client := 1; client < lockClients; client++ {
		w.restartClient(r, lockers, client, maxTTL)
	}
	for _, o := range w.newOwners(owners, permits) {
		o.play(&lockerOwner{owner: o, lockers: lockers})
	}
	return lockers
}

func setUpRecover(w *world, r *rng.Rand) {
	maxTTL, permits := oneOf(r, longTTL, longTTL, shortTTL), oneOf(r, 1, 2)
	w.startFleet(r, oneOf(r, 1, 3, 3, 5), maxTTL == longTTL, redlock.GuardDefault, redlock.GuardStrict)
	w.injectRollbacks(r, permits)
	w.startLockers(r, permits+1, permits, maxTTL)
}

var allPolicies = []redlock.GuardPolicy{redlock.GuardDefault, redlock.GuardStrict, redlock.GuardTrustPersistence}

func setUpHolds(w *world, r *rng.Rand) {
	w.startFleet(r, oneOf(r, 1, 3, 3), true, allPolicies...)
	w.injectFaults(2 * time.Second)
	for client := range lockClients {
		w.runJobs(client, w.newLocker(client, w.list(), longTTL, wrongClock(r)))
	}
}

func setUpRestart(w *world, r *rng.Rand) {
	w.startFleet(r, oneOf(r, 1, 3), true, allPolicies...)
	w.losses = append(w.losses, empty) // only an empty server lacks the clients' MaxTTL
	w.injectFaults(2 * time.Second)
	w.startLockers(r, 1, 1, longTTL)
	w.repeat(func(r *rng.Rand) {
		w.sleep(r.UpTo(time.Second))
		w.restart(r)
	})
	if r.Share(0.7) {
		w.repeat(func(r *rng.Rand) {
			w.sleep(r.UpTo(1500 * time.Millisecond))
			w.observe(r)
		})
	}
}

// setUpLower lets the operator run lower-ttl before and after the last client with the long MaxTTL has stopped.
func setUpLower(w *world, r *rng.Rand) {
	w.startFleet(r, oneOf(r, 1, 3), false, redlock.GuardDefault, redlock.GuardStrict)
	w.injectFaults(3 * longTTL)
	lockers := w.startLockers(r, 1, 1, shortTTL)
	long, stop := true, time.Now().Add(r.UpTo(2*longTTL))
	w.repeat(func(r *rng.Rand) {
		w.sleep(r.UpTo(time.Second))
		if long && time.Now().After(stop) {
			long = false
			w.restartClient(r, lockers, 0, shortTTL)
		}
		if w.lowerMaxTTL(r) {
			w.crashSome(r, w.list()) // the quarantine is now as short as it gets
			w.sleep(longTTL)
		}
	})
}

func setUpReconfigure(w *world, r *rng.Rand) {
	lists := oneOf(r,
		[2][]int{{0}, {1}}, [2][]int{{0}, {1}}, [2][]int{{0, 1, 2}, {0, 1, 3}}, [2][]int{{0}, {0, 1, 2}}, [2][]int{{0, 1, 2}, {3}})
	from, to := lists[0], lists[1]
	w.policy = oneOf(r, redlock.GuardDefault, redlock.GuardStrict)
	w.losses = []loss{nothingLost, lastSnapshot, lastSnapshot, olderSnapshot, empty, empty}
	w.start(to[len(to)-1]+1, len(from), false)
	w.injectFaults(4 * time.Second)
	m := &mover{world: w, lockers: w.startLockers(r, 1, 1, longTTL), from: from, to: to, drained: make(map[string]time.Time)}
	w.repeat(func(r *rng.Rand) {
		w.sleep(r.UpTo(2 * time.Second))
		m.move(r)
	})
}

package progress

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/internal/sim/fakeredis"
	"github.com/quorumlock/quorumlock/internal/sim/network"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
)

// A harm impairs one server for the given clients, and returns a function that ends this.
type harm func(w *world, node int, victims []*client) (heal func())

// harms are harms by name.
type harms map[string]harm

// only returns the harms with these names.
func (h harms) only(names ...string) harms {
	some := harms{}
	for _, name := range names {
		some[name] = h[name]
	}
	return some
}

const noKeys = "NOPERM this user has no permissions to access one of the keys used as arguments"

var (
	dead   = onServer(func(s *fakeredis.Server) { s.Kill(true) }, (*fakeredis.Server).Restart)
	frozen = onServer((*fakeredis.Server).Pause, (*fakeredis.Server).Resume)
	reset  = onLinks(func(l *network.Link) { l.Reset() }, nil)

	linkHarms = harms{
		"slow60":         slow(60*ms, 0),
		"slow400":        slow(400*ms, 0), // just within the node timeout
		"slow700":        slow(700*ms, 0),
		"jitter":         slow(0, 700*ms),
		"cut":            cut(faultproxy.Both),
		"cut-replies":    cut(faultproxy.ToClient),
		"flapping":       flapping(cut(faultproxy.Both), time.Second, time.Second),
		"resets":         flapping(reset, 0, 300*ms),
		"forgotten":      onLinks(func(l *network.Link) { l.Forget(0) }, nil),
		"idle-drop":      flapping(onLinks(func(l *network.Link) { l.Forget(1500 * ms) }, nil), 0, 200*ms),
		"proxy-restarts": flapping(proxyRestart, time.Second, 2*time.Second),
	}
	serverHarms = harms{
		"dead":         dead,
		"frozen":       frozen,
		"emptied":      emptied,
		"stutter":      flapping(frozen, 350*ms, 100*ms),
		"crash-loop":   flapping(dead, time.Second, 3*time.Second),
		"full":         refusing("OOM command not allowed when used memory > 'maxmemory'.", fakeredis.Command.NeedsMemory),
		"read-only":    refusing("READONLY You can't write against a read only replica.", fakeredis.Command.IsWrite),
		"loading":      refusing("LOADING Redis is loading the dataset in memory", touchesData),
		"denied":       refusing(noKeys, touchesData),
		"no-publish":   denying("publish"),
		"no-subscribe": denying("subscribe"),
	}
	// keyHarms affect only the keys of the lanes that begin with "home".
	keyHarms = harms{
		"key-wrong-type": refusing("WRONGTYPE Operation against a key holding the wrong kind of value", func(c fakeredis.Command) bool {
			ignoresType := strings.HasPrefix(c.Name, "eval") || c.Name == "mget" || c.Name == "del"
			return touchesData(c) && !ignoresType && len(c.Args) > 0 && isHomeKey(c.Args[0])
		}),
		"key-denied": refusing(noKeys, func(c fakeredis.Command) bool { return touchesData(c) && slices.ContainsFunc(c.Args, isHomeKey) }),
	}
	replicaHarms = harms{
		"replica-silent":   replica(fakeredis.ReplicaState{Silent: true}),
		"replica-slow400":  replica(fakeredis.ReplicaState{Late: 400 * ms}),
		"replica-gone":     replica(fakeredis.ReplicaState{Gone: true}),
		"replica-stutter":  flapping(replica(fakeredis.ReplicaState{Silent: true}), 2*time.Second, time.Second),
		"replica-flapping": flapping(replica(fakeredis.ReplicaState{Gone: true}), time.Second, 2*time.Second),
	}
	clientHarms = harms{"client-crash": clientCrashes(1), "two-client-crashes": clientCrashes(2)}
)

func onLinks(begin, end func(*network.Link)) harm {
	return func(w *world, node int, victims []*client) func() {
		each := func(f func(*network.Link)) {
			for _, c := range victims {
				if f != nil {
					f(w.servers[node].Link(c.id).Link)
				}
			}
		}
		each(begin)
		return func() { each(end) }
	}
}

func onServer(begin, end func(*fakeredis.Server)) harm {
	return func(w *world, node int, _ []*client) func() {
		begin(w.servers[node])
		return func() { end(w.servers[node]) }
	}
}

func slow(roundTrip, jitter time.Duration) harm {
	return onLinks(func(l *network.Link) { l.Delay(faultproxy.Both, roundTrip/2, jitter/2) },
		func(l *network.Link) { l.Delay(faultproxy.Both, 0, 0) })
}

func cut(dir faultproxy.Direction) harm {
	return onLinks(func(l *network.Link) { l.Hold(dir) }, func(l *network.Link) { l.Release(dir) })
}

// proxyRestart loses the replies, and in the end the connections.
func proxyRestart(w *world, node int, victims []*client) func() {
	heal := cut(faultproxy.ToClient)(w, node, victims)
	return func() {
		reset(w, node, victims)
		heal()
	}
}

// flapping switches a harm on and off, for about the given times.
func flapping(h harm, on, off time.Duration) harm {
	return func(w *world, node int, victims []*client) func() {
		ctx, cancel := context.WithCancel(context.Background())
		done := make(chan struct{})
		go func() {
			defer close(done)
			for ctx.Err() == nil {
				heal := h(w, node, victims)
				_ = clock.Sleep(ctx, w.between(on*3/4, on*5/4))
				heal()
				_ = clock.Sleep(ctx, w.between(off*3/4, off*5/4))
			}
		}()
		return func() { cancel(); <-done }
	}
}

// refusing replies with the error text to the commands that match.
func refusing(text string, match func(fakeredis.Command) bool) harm {
	return func(w *world, node int, _ []*client) func() {
		refuse := w.servers[node].Refuse
		if w.streams != nil {
			refuse = w.streams.refuse
		}
		refuse(func(c fakeredis.Command) string {
			if match(c) {
				return text
			}
			return ""
		})
		return func() { refuse(nil) }
	}
}

func denying(command string) harm {
	return refusing("NOPERM this user has no permissions to run the '"+command+"' command", func(c fakeredis.Command) bool { return c.Name == command })
}

func touchesData(c fakeredis.Command) bool {
	return !slices.Contains([]string{"hello", "client", "info", "subscribe", "unsubscribe", "publish", "ping", "script", "time"}, c.Name)
}

// isHomeKey reports whether an argument is a key of the lane "home". The source of a script is longer than any key.
func isHomeKey(arg string) bool { return len(arg) < 60 && strings.Contains(arg, "home") }

func replica(state fakeredis.ReplicaState) harm {
	return onServer(func(s *fakeredis.Server) { s.SetReplica(0, state) }, func(s *fakeredis.Server) { s.SetReplica(0, fakeredis.ReplicaState{}) })
}

// emptied restarts a server without its data.
func emptied(w *world, node int, _ []*client) func() {
	w.servers[node].Kill(false)
	if w.streams != nil {
		w.streams.wipe()
	}
	w.servers[node].Restart()
	return func() {}
}

// twoCrashes empties a server, and the next server soon after the first one's quarantine.
func twoCrashes(w *world, node int, victims []*client) func() {
	emptied(w, node, victims)
	second := time.AfterFunc(13*w.load.unit/10, func() { emptied(w, (node+1)%w.nodes, victims) })
	return func() { second.Stop() }
}

// afterRestart applies h while another server is in quarantine.
func afterRestart(h harm) harm {
	return func(w *world, node int, victims []*client) func() {
		emptied(w, node+1, victims)
		return h(w, node, victims)
	}
}

// clientCrashes kills n clients when the phase of the fault ends, and starts others in their places. Each crash comes when the
// others have just taken over the work of the previous victim.
func clientCrashes(n int) harm {
	return func(w *world, _ int, victims []*client) func() {
		return func() {
			for i, c := range victims[:n] {
				if i > 0 {
					time.Sleep(11 * w.load.unit / 10)
				}
				for _, s := range w.servers {
					s.Link(c.id).Hold(faultproxy.Both)
					s.Link(c.id).Reset()
				}
				c.shutDown()
				w.addClient(c.seat)
			}
		}
	}
}

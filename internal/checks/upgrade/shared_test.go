package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

// shared has the cases in which two versions use the same servers at the same time. id makes the names of a case unique.
var shared = map[string]func(a, b *peer, id string){
	"a lock excludes both": func(a, b *peer, id string) {
		name := Prefix + id
		call[Held](a, "Locks.Acquire", name)
		if call[bool](b, "Locks.Try", name) {
			b.Errorf("%s acquired the lock that %s holds", b.name, a.name)
		}
		if holder := call[string](b, "Locks.Holder", name); holder != Holder {
			b.Errorf("the holder is %q, want %q", holder, Holder)
		}
		call[None](a, "Locks.Release", name)
		if !call[bool](b, "Locks.Try", name) {
			b.Errorf("the lock is taken after its release")
		}
	},
	"a release wakes the other version's waiter": func(a, b *peer, id string) {
		// Without a wake-up, a waiter polls no sooner than half a second after its last failed attempt. If it gets the lock
		// within atOnce of the release, it must therefore have been woken.
		const quiet, atOnce = 100 * time.Millisecond, 350 * time.Millisecond
		quorumtest.WatchStalls(b.T).Run(b.T, 19, func(trial *quorumtest.Trial) {
			name := fmt.Sprint(Prefix, id, " wake ", trial.Repeats)
			call[Held](a, "Locks.Acquire", name)
			before := call[uint64](b, "Locks.Refused", None{})
			wait := begin[Held](b, "Locks.Acquire", name)
			refused, last := before, time.Now()
			for refused == before || time.Since(last) < quiet {
				if now := call[uint64](b, "Locks.Refused", None{}); now != refused {
					refused, last = now, time.Now()
				}
				time.Sleep(time.Millisecond)
			}
			released := time.Now()
			call[None](a, "Locks.Release", name)
			wait()
			waited := time.Since(released)
			call[None](b, "Locks.Release", name)
			if waited >= atOnce { // several processes take part, so several short stalls can add up
				trial.Miss(atOnce/10, "%s was not woken: it had the lock after %v", b.name, waited)
			}
		})
	},
	"leaders take turns": func(a, b *peer, id string) {
		role, last := Prefix+id+" role", uint64(0)
		for _, pair := range [][2]*peer{{a, b}, {b, a}} {
			term := begin[uint64](pair[0], "Locks.Lead", role)
			if label := call[string](pair[1], "Locks.Depose", role); label != Holder {
				b.Errorf("%s sees the leader %q, want %q", pair[1].name, label, Holder)
			}
			if token := term(); token <= last {
				b.Errorf("%s led with the token %d after %d", pair[0].name, token, last)
			} else {
				last = token
			}
		}
	},
	"one version stores a value that the other has claimed": func(a, b *peer, id string) {
		key := id + " claimed"
		token := call[uint64](a, "Cache.Claim", key)
		fails(b, "Cache.Store", Value{Key: key, Text: "late", Token: token - 1})
		call[None](b, "Cache.Store", Value{Key: key, Text: "text", Token: token})
		if got := call[Value](a, "Cache.Load", Value{Key: key}); got.Text != "text" || got.Source != "hit" {
			a.Errorf("%s reads %+v", a.name, got)
		}
	},
	"only one loads a key": func(a, b *peer, id string) {
		key := id + " loaded once"
		token := call[uint64](a, "Cache.Claim", key)
		load := begin[Value](b, "Cache.Load", Value{Key: key, Text: "loaded twice"})
		time.Sleep(100 * time.Millisecond) // long enough for b to load the value if it ignored the lock or the claim
		call[None](a, "Cache.Store", Value{Key: key, Text: "text", Token: token})
		if got := load(); got.Text != "text" {
			b.Errorf("%s reads %+v, while %s loads", b.name, got, a.name)
		}
	},
	"both versions use the same keys in a namespace": func(a, b *peer, id string) {
		lock := Scoped{strings.TrimSuffix(Prefix, ":"), id + " scoped"}
		if !call[bool](a, "Locks.Hold", lock) || call[bool](b, "Locks.Hold", lock) {
			b.Errorf("%s and %s do not exclude each other in a namespace", a.name, b.name)
		}
	},
	"one invalidates what the other has loaded": func(a, b *peer, id string) {
		key := id + " invalid"
		call[Value](a, "Cache.Load", Value{Key: key, Text: "old"})
		call[None](b, "Cache.Invalidate", key)
		if got := call[Value](a, "Cache.Load", Value{Key: key, Text: "new"}); got.Text != "new" || got.Source != "loaded" {
			a.Errorf("after the invalidation %s reads %+v", a.name, got)
		}
	},
	"a task keeps its kind": func(a, b *peer, id string) {
		queue, data := id+" kinds", connect(a.T, strings.TrimPrefix(a.at.Data, "redis://"))
		stream := "tq:{" + queue + "}:tasks"
		entry := []any{"payload", strconv.Quote(Fails), "timestamp", 1, "retry_count", 0, "kind", "mail"}
		if err := data.XAdd(a.Context(), &redis.XAddArgs{Stream: stream, Values: entry}).Err(); err != nil {
			a.Fatal(err)
		}
		call[[]Task](a, "Tasks.Work", Work{queue, 1, time.Minute})
		if left := data.XRange(a.Context(), stream, "-", "+").Val(); len(left) != 1 || left[0].Values["kind"] != "mail" {
			a.Errorf("%s retries %v, want a task of kind mail", a.name, left)
		}
		call[[]Task](b, "Tasks.Work", Work{queue, 1, time.Minute})
	},
	"consumers need no leader for retries and delays": func(a, b *peer, id string) {
		queue := id + " without a leader"
		left := make(map[string]int) // tries by task
		for _, p := range []*peer{a, b, a, b} {
			left[call[Task](p, "Tasks.Publish", Task{Queue: queue, Payload: Fails}).ID] = 2
			left[call[Task](p, "Tasks.Publish", Task{Queue: queue, Payload: "delayed", Delay: 100 * time.Millisecond}).ID] = 1
		}
		first, second := begin[[]Task](a, "Tasks.Share", queue), begin[[]Task](b, "Tasks.Share", queue)
		for _, try := range append(first(), second()...) {
			left[try.ID]--
		}
		for task, n := range left {
			if n != 0 {
				b.Errorf("task %s was tried %d times too few", task, n)
			}
		}
	},
	"gateways share owners": func(a, b *peer, id string) {
		first := connect(a.T, call[string](a, "Locks.Gateway", None{}))
		second := connect(a.T, call[string](b, "Locks.Gateway", None{}))
		name := Prefix + id + " gateway"
		for i, tc := range []struct {
			client *redis.Client
			words  []any
			want   string
		}{
			{first, []any{"LOCK.ACQUIRE", name, "owner", 20000}, "1"},
			{second, []any{"LOCK.ACQUIRE", name, "other", 20000}, "0"},
			{second, []any{"LOCK.EXTEND", name, "owner", 20000}, "1"},
			{first, []any{"LOCK.RELEASE", name, "other"}, "0"},
			{second, []any{"LOCK.RELEASE", name, "owner"}, "1"},
			{first, []any{"LOCK.ACQUIRE", name, "other", 20000}, "1"},
			{first, []any{"LOCK.RELEASE", name, "other"}, "1"},
		} {
			if got := fmt.Sprint(tc.client.Do(a.Context(), tc.words...).Val()); got != tc.want {
				a.Errorf("command %d, %v: %s, want %s", i+1, tc.words, got, tc.want)
			}
		}
	},
	"both see the same servers": func(a, b *peer, id string) {
		for _, p := range []*peer{a, b} {
			if states := call[[]string](p, "Locks.Voting", None{}); !slices.Equal(states, []string{"voting", "voting", "voting"}) {
				p.Errorf("%s sees the nodes as %q", p.name, states)
			}
			if faults := call[[]string](p, "Locks.Check", Prefix+id+" check"); len(faults) > 0 {
				p.Errorf("%s finds %q", p.name, faults)
			}
		}
	},
}

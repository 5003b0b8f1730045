package gateway

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/quorumlock/quorumlock/internal/doctest"
	"github.com/quorumlock/quorumlock/redlock"
)

// released is the file that lists the commands and options of released versions. Clients rely on them, so entries may be added
// but never removed.
const released = "testdata/released.txt"

func TestCommandTable_KeepsCommandsAndOptionsOfEarlierVersions(t *testing.T) {
	var current []string
	for _, name := range slices.Sorted(maps.Keys(commands)) {
		current = append(current, fmt.Sprintf("%d %s %s", commands[name].arity, name, commands[name].usage))
	}
	for _, line := range doctest.Released(t, released, current) {
		words := strings.Fields(line)
		cmd := commands[words[1]]
		if cmd == nil {
			t.Errorf("the released command %s was removed", words[1])
			continue
		}
		if arity, err := strconv.Atoi(words[0]); err != nil || !accepts(cmd.arity, arity) {
			t.Errorf("%s has arity %d, which is incompatible with the released arity %s (%v)", cmd.name, cmd.arity, words[0], err)
		}
		usage := strings.Fields(cmd.usage)
		for _, word := range words[2:] {
			if !slices.Contains(usage, word) {
				t.Errorf("%s no longer accepts the released argument %s; its usage is %s", cmd.name, word, cmd.usage)
			}
		}
	}
}

// accepts reports whether a command with the arity now accepts every number of arguments that the arity before allowed. As
// in Redis, an arity of -n means at least n arguments.
func accepts(now, before int) bool {
	if now < 0 {
		return -now <= max(before, -before)
	}
	return now == before
}

func TestCommandTable_EntriesHaveAllFields(t *testing.T) {
	for _, database := range []map[string]*command{commands, compatCommands} {
		for name, cmd := range database {
			if name == "" || name != strings.ToLower(name) || cmd.summary == "" || cmd.group == "" || cmd.flags == "" || cmd.arity == 0 || cmd.read == nil {
				t.Errorf("command entry lacks a required field or a lowercase name: %+v", cmd)
			}
		}
	}
}

// FuzzArguments checks that any arguments are either accepted or rejected with a short error that has no control characters,
// and that accepted TTLs and wait times are within their limits.
func FuzzArguments(f *testing.F) {
	for _, line := range []string{
		"LOCK.ACQUIRE job one 30000 WAIT 5 TOKEN RENEW PERMITS 2 SLOT", "LOCK.EXTEND job one 1", "CACHE.LOCK k 5000 100 BLOCK TOKEN", "CACHE.SET k v 1 TOKEN 5",
		"TASK.RETRY s 1-1 p 0 r d 3", "TASK.CONSUME g c s 1 1", "TASK.RECLAIM g c s d 1 1 1 CURSOR -", "HELLO 3 AUTH a b SETNAME c", "INFO all", "COMMAND DOCS x",
		"SET job one NX PX 1000", "EVAL script 1 job one 2", "EVALSHA 0 2 a", "SCRIPT EXISTS 0", "DEL a b", "PTTL a",
	} {
		f.Add([]byte(strings.ReplaceAll(line, " ", "\x00")))
	}
	f.Fuzz(func(t *testing.T, in []byte) {
		var args [][]byte
		for arg := range strings.SplitSeq(string(in), "\x00") {
			args = append(args, []byte(arg))
		}
		const maxTTL, maxWait = time.Minute, time.Hour
		for _, database := range []map[string]*command{commands, compatCommands} {
			cmd := database[strings.ToLower(string(args[0]))]
			if cmd == nil {
				continue
			}
			do, refusal := cmd.prepare(args, maxTTL, maxWait)
			if refusal == "" && do == nil || strings.ContainsFunc(string(refusal), unicode.IsControl) || len(refusal) > 512 {
				t.Errorf("arguments %q: got error %q, want a handler or a short, printable error", args, refusal)
			}
			if refusal == "" {
				_ = cmd.names(args)
			}
		}
		for _, arg := range args {
			a := arguments{rest: [][]byte{arg, arg}, maxTTL: maxTTL, maxWait: maxWait}
			if ttl, wait := a.lockTTL("ttl"), a.wait("wait"); a.refusal == "" && (ttl < redlock.MinTTL || ttl > maxTTL || wait < 0 || wait > maxWait) {
				t.Errorf("argument %q: accepted a TTL of %v and a wait of %v, want values within the limits", arg, ttl, wait)
			}
		}
	})
}

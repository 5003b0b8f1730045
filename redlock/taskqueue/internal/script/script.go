// Package script holds the Lua scripts of package taskqueue.
//
// Each file NAME.lua is one operation, which Redis runs atomically. Its header states the keys, the arguments and the replies,
// and whether a call is safe to repeat. The files in lib are shared. Redis scripts cannot import code, so each script is sent
// with its libraries in front of it.
//
// Redis does not roll back a script that fails. So before its first real write, a script runs commands that change nothing,
// to fail early if the Redis user lacks a permission.
//
// A script blocks the server, so its work must not grow with the queue. It reads few tasks per command, because the next may be
// large, counts them with the function charge in lib/entry.lua, and returns a cursor when it has done enough. What remains
// grows only with the call's arguments, with the number of groups and consumers, or with the logarithm of the number of tasks.
//
// # Terms
//
//	entry          an entry of the queue's stream. A task gets a new entry each time it is retried or released
//	fields         the fields of a task, as a flat list of names and values
//	delayed tasks  a sorted set of tasks outside the stream. The score is the due time, or negative if the task waits for
//	               an earlier task with its ordering key
//	attempt        one delivery of an entry to a consumer; see lib/attempt.lua
//	index          a sorted set that locates the tasks with an ordering or uniqueness key; see lib/index.lua
//	location       where a task is stored: an entry id, or '@' and a score among the delayed tasks
//	FIFO           the tasks with one ordering key, for one consumer group; see lib/order.lua
//	turn           the stored field that holds a task's FIFO and its position in that FIFO
//	hold           a member of the index that reserves a uniqueness key for a task; see lib/unique.lua
//	cursor         a member of the index that says how far a group has come in a shared FIFO; see lib/shared.lua
//	marker         a pseudo-consumer that stands for a canceled task whose handler still runs; see lib/canceled.lua
package script

import (
	"embed"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/redlock/internal/redisscript"
)

//go:embed *.lua lib/*.lua
var sources embed.FS

// Libraries that are used together. Each one may call only those that are listed before it.
var (
	// reading has the libraries that read and decode tasks.
	reading = []string{"entry", "pack", "ids"}
	// adding has the libraries that add tasks and record them in the index.
	adding = with(reading, "index", "lookup", "unique", "store", "shared", "order")
	// moving has the libraries that end or move tasks.
	moving = with(adding, "advance")
)

// Scripts that publish tasks.
var (
	Publish     = load("publish", adding...)
	PublishMany = load("publish_many", adding...)
)

// Scripts that fetch tasks for a consumer, or act on one of its attempts.
var (
	Take    = load("take", "entry", "pack")
	Reclaim = load("reclaim", with(moving, "canceled")...)
	State   = load("state", "pack")
	Extend  = load("extend", with(reading, "attempt", "canceled")...)
	Finish  = load("finish", with(moving, "attempt")...)
	Fail    = load("fail", with(moving, "attempt", "delay")...)
	Release = load("release", with(moving, "attempt", "delay")...)
	Skip    = load("skip", with(moving, "attempt")...)
	Confirm = load("confirm", with(moving, "attempt", "canceled")...)
	Drop    = load("drop")
)

// Scripts that only read, for an Inspector.
var (
	Search = load("search")
	Oldest = load("oldest", with(reading, "unread")...)
)

// Scripts that repair the index.
var (
	Sweep    = load("sweep", moving...)
	Stale    = load("stale", adding...)
	Relocate = load("relocate", with(adding, "scan")...)
	Reindex  = load("reindex", with(moving, "scan")...)
)

// Scripts that maintain a queue. They reject a caller whose fencing token is outdated; see lib/fence.lua.
var (
	Promote   = loadFenced("promote", moving...)
	Redelay   = loadFenced("redelay", moving...)
	Schedules = loadFenced("schedules", "pack")
	Cron      = loadFenced("cron", "pack")
	Trim      = loadFenced("trim", "ids")
	Requeue   = loadFenced("requeue", moving...)
	Purge     = loadFenced("purge")
	Cancel    = loadFenced("cancel", with(moving, "canceled", "scan")...)
	Group     = loadFenced("group")
	Pause     = loadFenced("pause")
)

// load returns the script in the file NAME.lua, preceded by the given libraries in order.
func load(name string, libraries ...string) redisscript.Script {
	return redisscript.Lazy(name, func() string {
		var parts []string
		for _, library := range libraries {
			parts = append(parts, source("lib/"+library))
		}
		return strings.Join(append(parts, source(name)), "")
	})
}

// loadFenced is like load, but the script begins by checking the caller's fencing token.
func loadFenced(name string, libraries ...string) redisscript.Script {
	return load(name, with([]string{"fence"}, libraries...)...)
}

// with returns a new list of libraries: base, followed by more.
func with(base []string, more ...string) []string { return slices.Concat(base, more) }

// source returns the text of the embedded file PATH.lua. A missing file is a bug in this package, so source panics.
func source(path string) string {
	text, err := sources.ReadFile(path + ".lua")
	if err != nil {
		panic(err)
	}
	return string(text)
}

package main

import (
	"context"
	"errors"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/atomic"
	"github.com/quorumlock/quorumlock/redlock/fence"
	"github.com/quorumlock/quorumlock/redlock/leader"
	"github.com/quorumlock/quorumlock/redlock/stampede"
	"github.com/quorumlock/quorumlock/redlock/taskqueue"
)

// These tests compare the handwritten reference pages with what the features do on a real server.

// standardUser lists the rows of permissions.md that make up the user of docs/servers.md.
var standardUser = []string{
	"Locking", "Fencing tokens", "Restart guard", "Waiting in line", "Waking waiters", "Checking the configuration",
}

func TestPermissionsPage_MatchesStandardUser(t *testing.T) {
	_, command, _ := strings.Cut(string(read(t, root+"/docs/servers.md")), "```\nACL SETUSER")
	command, _, _ = strings.Cut(command, "```")
	want := aclRule.FindAllString(command, -1)
	slices.Sort(want)
	if got := documentedRules(t, standardUser); !slices.Equal(got, want) {
		t.Errorf("permissions.md explains\n%q\nbut servers.md grants\n%q", got, want)
	}
}

// Each feature works with the rules of its rows in permissions.md, and uses only what keys.md lists.
func TestPermissionsAndKeysPages_CoverEachFeature(t *testing.T) {
	quorumtest.NeedsRedis(t, 6, 2, "the cache, the queue and channel permissions")
	for name, feature := range map[string]struct {
		rows []string
		// ownKeys are the rules for keys whose names the caller chooses.
		ownKeys string
		use     func(t *testing.T, user *redis.Client)
	}{
		"locks":  {rows: append([]string{"Readers", "Batched reads"}, standardUser...), use: useLocks},
		"group":  {rows: append([]string{"Replicated group", "Batched reads"}, standardUser...), use: useGroup},
		"leader": {rows: append([]string{"Batched reads"}, standardUser...), use: useLeader},
		"cache":  {rows: []string{"Cache"}, use: useCache},
		"queue":  {rows: []string{"Task queue", "Standby Maintainer (optional)"}, use: useQueue},
		"fence":  {rows: []string{"`fence.Redis`"}, use: useFence},
		"atomic": {
			rows:    []string{"`atomic` `Hit`", "`atomic` `Increment`", "`atomic` `PushUnique`", "`atomic` `Reserve`"},
			ownKeys: "~own:*", use: useAtomic,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			admin := connect(t, quorumtest.LockNodes(t, 1)[0].Addr())
			command := []any{"ACL", "SETUSER", "user", "on", ">secret", "resetkeys", "resetchannels", "-@all"}
			for _, rule := range append(documentedRules(t, feature.rows), strings.Fields(feature.ownKeys)...) {
				command = append(command, rule)
			}
			testkit.Must(t, admin.Do(t.Context(), command...).Err())
			user := redis.NewClient(&redis.Options{Addr: admin.Options().Addr, Username: "user", Password: "secret", DisableIdentity: true})
			defer user.Close()

			checkKeys(t, admin, func() { feature.use(t, user) })
			checkFields(t, admin)
			denied, err := admin.ACLLog(t.Context(), 100).Result()
			testkit.Must(t, err)
			for _, entry := range denied {
				t.Errorf("permissions.md lacks the %s %s", entry.Reason, entry.Object)
			}
		})
	}
}

var (
	aclRule     = regexp.MustCompile("[+~&][^\\s`]+")
	placeholder = regexp.MustCompile(`[A-Z]{2,}`)
)

// tableRows returns the cells of all table rows on a reference page.
func tableRows(t *testing.T, page string) (rows [][]string) {
	t.Helper()
	for line := range strings.Lines(string(read(t, root+"/docs/reference/"+page))) {
		if row, ok := strings.CutPrefix(line, "| "); ok {
			rows = append(rows, strings.Split(strings.ReplaceAll(row, `\|`, "|"), " | "))
		}
	}
	return rows
}

// documentedRules returns the sorted ACL rules for connecting and for some features.
func documentedRules(t *testing.T, features []string) (rules []string) {
	t.Helper()
	for _, row := range tableRows(t, "permissions.md") {
		if row[0] == "Connecting" || slices.Contains(features, row[0]) {
			rules = append(rules, aclRule.FindAllString(strings.Join(row[1:], " "), -1)...)
		}
	}
	slices.Sort(rules)
	return slices.Compact(rules)
}

// usedNames maps the placeholders of keys.md to globs for the names in these tests. Other placeholders match anything.
var usedNames = map[string]string{
	"NAME": "jobs:?", "ROLE": "jobs:r", "QUEUE": "mail", "RESOURCE": "accounts:1",
	"WINDOW": "own:window", "COUNTER": "own:counter", "LIST": "own:list", "STOCK": "own:stock", "LOG": "own:log",
}

// matchesCell reports whether a name matches one of the patterns in a table cell.
func matchesCell(cell, name string) bool {
	return slices.ContainsFunc(strings.Split(cell, ", "), func(pattern string) bool {
		glob := placeholder.ReplaceAllStringFunc(strings.Trim(pattern, "`"), func(word string) string {
			if used, ok := usedNames[word]; ok {
				return used
			}
			return "*"
		})
		matches, _ := path.Match(glob, name)
		return matches
	})
}

// wantListed fails the test unless keys.md has a row for name. If keyType is not empty, the row must state that type.
func wantListed(t *testing.T, name, keyType string) {
	t.Helper()
	if !slices.ContainsFunc(tableRows(t, "keys.md"), func(row []string) bool {
		return matchesCell(row[0], name) && (keyType == "" || row[1] == keyType)
	}) {
		t.Errorf("keys.md lacks %s %s", keyType, name)
	}
}

// typeOfEvent maps the keyspace events that can create a key to the key's type.
var typeOfEvent = map[string]string{
	"set": "string", "incrby": "string", "hset": "hash", "zadd": "sorted set", "xadd": "stream", "lpush": "list", "rpush": "list",
}

// checkKeys checks the keys and channels that use writes to. Keyspace notifications reveal short-lived keys too.
func checkKeys(t *testing.T, admin *redis.Client, use func()) {
	t.Helper()
	ctx := t.Context()
	testkit.Must(t, admin.Set(ctx, "own:stock", 5, 0).Err())
	testkit.Must(t, admin.ConfigSet(ctx, "notify-keyspace-events", "KA").Err())
	events := admin.PSubscribe(ctx, "*")
	defer events.Close()
	_, err := events.Receive(ctx)
	testkit.Must(t, err)
	use()
	testkit.Must(t, admin.Publish(ctx, "end", "").Err())
	for seen := 0; ; seen++ {
		event, err := events.ReceiveMessage(ctx)
		testkit.Must(t, err)
		key, isKey := strings.CutPrefix(event.Channel, "__keyspace@0__:")
		switch {
		case event.Channel == "end":
			if seen == 0 {
				t.Error("the feature has written nothing")
			}
			return
		case isKey:
			wantListed(t, key, typeOfEvent[event.Payload])
		default:
			wantListed(t, event.Channel, "")
		}
	}
}

// checkFields checks the fields of redlock:meta and of the dead letters, which keep the fields of their tasks.
func checkFields(t *testing.T, admin *redis.Client) {
	t.Helper()
	fields, err := admin.HKeys(t.Context(), "redlock:meta").Result()
	testkit.Must(t, err)
	letters, err := admin.XRange(t.Context(), "tq:{mail}:dead", "-", "+").Result()
	testkit.Must(t, err)
	for _, letter := range letters {
		for field := range letter.Values {
			fields = append(fields, field)
		}
	}
	for _, field := range fields {
		wantListed(t, field, "")
	}
}

func urlOf(user *redis.Client) string { return "redis://user:secret@" + user.Options().Addr }

func noWork(context.Context, *redlock.Lease) error { return nil }

func useLocks(t *testing.T, user *redis.Client) {
	t.Helper()
	ctx := t.Context()
	holder, waiter, admin := openLocker(t, urlOf(user)), openLocker(t, urlOf(user)), connect(t, user.Options().Addr)
	var waiting sync.WaitGroup
	defer waiting.Wait()
	testkit.Must(t, holder.Do(ctx, "jobs:a", func(context.Context, *redlock.Lease) error {
		waiting.Go(func() {
			if err := waiter.Do(ctx, "jobs:a", noWork); err != nil {
				t.Error(err)
			}
		})
		retryFor(t, time.Minute, func() error { return admin.Get(ctx, "redlock:waiting").Err() })
		return nil
	}))
	testkit.Must(t, holder.Do(ctx, "jobs:b", noWork, redlock.WithShared()))
	for range 2 {
		_, err := holder.Acquire(ctx, "jobs:c", redlock.WithPermits(2), redlock.WithoutToken())
		testkit.Must(t, err)
	}
}

func useGroup(t *testing.T, user *redis.Client) {
	t.Helper()
	locker := openLocker(t, urlOf(user)+"?replicas=0")
	skipQuarantine(t, locker)
	testkit.Must(t, locker.Do(t.Context(), "jobs:a", noWork))
}

func useLeader(t *testing.T, user *redis.Client) {
	t.Helper()
	elector, err := leader.New(openLocker(t, urlOf(user)), "jobs:r")
	testkit.Must(t, err)
	defer elector.Close()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	wantCanceled(t, elector.Run(ctx, func(context.Context, leader.Term) error {
		stop()
		return nil
	}))
}

// ownLocker returns a Locker on a server of its own, for the features whose data server is under test.
func ownLocker(t *testing.T) *redlock.Locker {
	t.Helper()
	return openLocker(t, quorumtest.LockNodes(t, 1)[0].Addr())
}

func useCache(t *testing.T, user *redis.Client) {
	t.Helper()
	ctx := t.Context()
	cache, err := stampede.New[string](user, ownLocker(t), stampede.WithErrorTTL(time.Minute))
	testkit.Must(t, err)
	defer cache.Close()
	_, err = cache.GetOrLoad(ctx, "good", func(context.Context, *stampede.Load) (string, error) { return "value", nil })
	testkit.Must(t, err)
	failure := errors.New("no value")
	_, err = cache.GetOrLoad(ctx, "bad", func(context.Context, *stampede.Load) (string, error) { return "", failure })
	if !errors.Is(err, failure) {
		t.Errorf("got %v, want the loader's error", err)
	}
	testkit.Must(t, cache.Put(ctx, "good", "newer", 0))
	testkit.Must(t, cache.Invalidate(ctx, "good"))
}

func useQueue(t *testing.T, user *redis.Client) {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	producer, err1 := taskqueue.NewProducer[string](user, "mail", taskqueue.WithKind("letter"))
	inspector, err2 := taskqueue.NewInspector(user, "mail")
	elector, err3 := leader.New(ownLocker(t), "maintainer")
	testkit.Must(t, errors.Join(err1, err2, err3))
	defer elector.Close()
	ticks := taskqueue.WithCron("ticks", taskqueue.Every(100*time.Millisecond), func(time.Time) string { return "tick" })
	maintainer, err1 := taskqueue.NewMaintainer(user, "mail", elector, ticks)
	consumer, err2 := taskqueue.NewConsumer(user, "mail", func(context.Context, taskqueue.Task[string]) error {
		return errors.New("failed")
	}, taskqueue.WithName("me"), taskqueue.WithLimit(2), taskqueue.WithMaxRetries(0), taskqueue.WithBackoff(0, 0))
	_, err3 = producer.Publish(ctx, "task", taskqueue.OneAtATime("a"), taskqueue.Unique("b"), taskqueue.Dedupe("c", time.Minute),
		taskqueue.Delay(time.Millisecond), taskqueue.MaxRetries(1), taskqueue.Header("trace", "1"))
	testkit.Must(t, errors.Join(err1, err2, err3))

	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() { wantCanceled(t, maintainer.Run(ctx)) })
	running.Go(func() { wantCanceled(t, consumer.Run(ctx)) })
	retryFor(t, time.Minute, func() error {
		letters, err := inspector.Dead(ctx, "", 10)
		if err == nil && len(letters) < 2 {
			return errors.New("too few dead letters")
		}
		return err
	})
	_, err := inspector.Pause(ctx)
	testkit.Must(t, err)
}

func wantCanceled(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want the error of the context", err)
	}
}

func useFence(t *testing.T, user *redis.Client) {
	t.Helper()
	guard, err := fence.NewRedis(user)
	testkit.Must(t, err)
	testkit.Must(t, guard.Set(t.Context(), "accounts:1", 1, "value", 0))
	testkit.Must(t, guard.Register(t.Context(), "accounts:1", 1)) // a repeated token takes another path in the script
	testkit.Must(t, guard.Forget(t.Context(), "accounts:1"))
}

func useAtomic(t *testing.T, user *redis.Client) {
	t.Helper()
	ctx := t.Context()
	recipes, err := atomic.New(user)
	testkit.Must(t, err)
	_, err1 := recipes.Hit(ctx, "own:window", 1, time.Minute)
	_, err2 := recipes.Increment(ctx, "own:counter", 1)
	_, err3 := recipes.PushUnique(ctx, "own:list", "element")
	_, err4 := recipes.Reserve(ctx, atomic.Order{Stock: "own:stock", Log: "own:log", ID: "1", Quantity: 1})
	testkit.Must(t, errors.Join(err1, err2, err3, err4))
}

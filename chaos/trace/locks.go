package trace

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"time"
)

// The field "lock" does not always identify a lock: it lacks the namespace, and JSON has U+FFFD in place of each byte that is not
// valid UTF-8. Further fields can state the lock's key, which does identify it. Lines with different keys are never compared. A
// line without a key is compared with every lock that it may mean, so a history in which only some clients state keys hides no
// overlap. Two lines without a key are compared only if they have the same name.

// key returns the key of the lock with the given name, or "" if the line does not state it. Only fields next to "lock" count.
func (r *lineReader) key(name string) (key string, err error) {
	stated := false
	exact := func(key, text string) string {
		f, conflict := only(key+"_base64", r.lockScope)
		decoded, invalid := base64.StdEncoding.DecodeString(f.value)
		if invalid != nil {
			invalid = fmt.Errorf("%q is %q: want base64 with padding", f.key, brief(f.value))
		}
		stated, err = stated || f.value != "", cmp.Or(err, conflict, invalid)
		return cmp.Or(string(decoded), text)
	}
	f, err := only("lock_namespace", r.lockScope)
	namespace, name := exact("lock_namespace", f.value), exact("lock", name)
	switch {
	case err != nil || !stated && f.key == "":
		return "", err
	case namespace == "":
		return name, nil
	}
	return namespace + ":" + name, nil
}

// maxMatchedCopies bounds the memory for the copies that matchUnkeyed makes, to about 100 MB.
const maxMatchedCopies = 1 << 20

var errTooManyMatches = errors.New(`too many locks have this name, and some of their lines have no "lock_namespace": ` +
	"judge the files of each namespace separately")

// A match is the lines with one key, together with the lines without a key that have one name. They are checked as one lock.
type match struct{ key, name string }

// matchUnkeyed assigns each record without a key to the locks that it may mean: those that other lines log under the same name,
// or whose key has that name in JSON. A record that belongs to several matches is copied.
func (t *Trace) matchUnkeyed() {
	byName, byKey := t.findMatches()
	copies := 0
	for i := range len(t.records) {
		r := t.records[i]
		own, locks := r.lock, byName[r.lock]
		if r.keyed {
			locks = byKey[r.lock]
		}
		if len(locks) == 0 {
			continue
		}
		if copies += len(locks) - 1; copies > maxMatchedCopies && len(locks) > 1 {
			t.faultAt(&r, errTooManyMatches)
			continue
		}
		for n, lock := range locks {
			if lock != own {
				t.unorderedLocks[lock] = t.unorderedLocks[lock].union(t.unorderedLocks[own])
				if !r.keyed && t.matched == "" {
					t.matched = t.place(&r)
				}
			}
			if r.lock, r.duplicate = lock, n > 0; r.duplicate {
				t.records = append(t.records, r)
			} else {
				t.records[i] = r
			}
		}
	}
}

// findMatches sets t.matches and t.keyedClients. It returns the locks under which the matches of each name and of each key are
// checked. The first match of a key is checked under the key itself, and each further one under a lock that is made up.
func (t *Trace) findMatches() (byName, byKey map[int32][]int32) {
	byName, byKey = make(map[int32][]int32), make(map[int32][]int32)
	t.matches, t.keyedClients = make(map[string]match), make(map[string]bool)
	unkeyed := make([]bool, len(t.locks.values))
	for i := range t.records {
		if r := &t.records[i]; !r.keyed {
			unkeyed[r.logged] = true
		}
	}
	if !slices.Contains(unkeyed, true) {
		return nil, nil
	}
	known := make(map[[2]int32]bool)
	add := func(name, key int32) {
		pair := [2]int32{name, key}
		if int(name) >= len(unkeyed) || !unkeyed[name] || known[pair] {
			return
		}
		m, lock := match{key: t.locks.values[key], name: t.locks.values[name]}, key
		if len(byKey[key]) > 0 {
			lock = t.locks.number(fmt.Sprintf("%s (logged as %q)", m.key, m.name))
		}
		known[pair], t.matches[t.locks.values[lock]] = true, m
		byName[name], byKey[key] = append(byName[name], lock), append(byKey[key], lock)
	}
	for i := range t.records {
		if r := &t.records[i]; r.keyed {
			t.keyedClients[t.clients.values[r.client]] = true
			add(r.logged, r.lock)
			if name, isLogged := t.locks.index[string([]rune(t.locks.values[r.lock]))]; isLogged {
				add(name, r.lock)
			}
		}
	}
	return byName, byKey
}

// lockOf returns the name under which a violation is reported: the lock's key, unless neither client states keys.
func (t *Trace) lockOf(v violation) string {
	m, matched := t.matches[v.first.lock.name]
	switch {
	case !matched:
		return v.first.lock.name
	case t.keyedClients[v.first.id.Client] || t.keyedClients[v.next.id.Client]:
		return m.key
	}
	return m.name
}

// withoutRepeats returns a function that calls found, except for a violation that another match has shown with the same lines.
func (t *Trace) withoutRepeats(found func(violation)) func(violation) {
	type lines struct {
		what        Fact
		sure        bool
		first, next string
		to          time.Duration
	}
	shownBy := make(map[lines]string)
	return func(v violation) {
		lock := v.first.lock.name
		if _, matched := t.matches[lock]; matched {
			l := lines{v.what, v.sure, v.first.place, v.next.place, v.to}
			if other, shown := shownBy[l]; shown && other != lock {
				return
			}
			shownBy[l] = lock
		}
		found(v)
	}
}

package trace

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
)

// The field "lock" does not always identify a lock: it lacks the namespace, and JSON has U+FFFD in place of each byte that is not
// valid UTF-8. Further fields can state the lock's key, which does identify it. Lines with different keys are never compared. A
// line without a key is compared with every lock that it may mean, so a history in which only some clients state keys hides no
// overlap.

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

var errTooManyMatches = errors.New(`the line has no "lock_namespace", and too many locks of other lines have its name: ` +
	"judge the files of each namespace separately")

// matchUnkeyed assigns each record without a key to the locks that it may mean: those that other lines log under the same name,
// or whose key has that name in JSON. If there are several, all but the first get a copy of the record.
func (t *Trace) matchUnkeyed() {
	meanings := t.meaningsOfNames()
	copies := 0
	for i := range len(t.records) {
		r := t.records[i]
		locks := meanings[r.logged]
		if r.keyed || len(locks) == 0 {
			continue
		}
		if copies += len(locks) - 1; copies > maxMatchedCopies && len(locks) > 1 {
			t.faultAt(&r, errTooManyMatches)
			continue
		}
		for n, lock := range locks {
			if lock != r.logged {
				t.matched = cmp.Or(t.matched, t.place(&r))
				t.unorderedLocks[lock] = t.unorderedLocks[lock].union(t.unorderedLocks[r.logged])
			}
			if r.lock, r.duplicate = lock, n > 0; r.duplicate {
				t.records = append(t.records, r)
			} else {
				t.records[i] = r
			}
		}
	}
}

// meaningsOfNames returns, for each logged name, the locks with a key that the name may mean.
func (t *Trace) meaningsOfNames() map[int32][]int32 {
	meanings := make(map[int32][]int32)
	if !slices.ContainsFunc(t.records, func(r record) bool { return !r.keyed }) {
		return meanings
	}
	known := make(map[[2]int32]bool)
	add := func(name, lock int32) {
		if pair := [2]int32{name, lock}; !known[pair] {
			known[pair], meanings[name] = true, append(meanings[name], lock)
		}
	}
	for i := range t.records {
		if r := &t.records[i]; r.keyed {
			add(r.logged, r.lock)
			if name, isLogged := t.locks.index[string([]rune(t.locks.values[r.lock]))]; isLogged {
				add(name, r.lock)
			}
		}
	}
	return meanings
}

package trace

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
)

// An unreadableLine resembles an event, but could not be used. It may be any event of the lock and the client that it names.
type unreadableLine struct {
	// at is the time of the nearest earlier event in the file, which places the line among the leases. It is 0 if
	// the file has no event.
	at         int64
	file, line int32
}

// unreadableLines has the unreadable lines by the client and lock that they name. An empty name stands for any name.
type unreadableLines map[user][]unreadableLine

// These expressions match a complete client or lock field in a text that cannot be parsed. They match no name with an escape.
var (
	legibleClient = legibleField("client")
	legibleLock   = legibleField("lock")
)

func legibleField(key string) *regexp.Regexp {
	return regexp.MustCompile(`(?i)\b` + key + `(?:\\?["']\s*:\s*\\?["']([^"'\\]+)\\?["']|=([^\s"'\\]+)(?:\s+[\w.]+=))`)
}

// legibleUser returns the names that can be made out in an unreadable row.
func legibleUser(row []byte) user {
	name := func(field *regexp.Regexp) string {
		if found := field.FindAllSubmatch(row, 2); len(found) == 1 {
			return string(found[0][1]) + string(found[0][2])
		}
		return ""
	}
	return user{client: name(legibleClient), lock: name(legibleLock)}
}

// maxUnreadable is the number of unreadable lines that are kept. With more of them, any line may be missing anywhere.
const maxUnreadable = 100_000

// addUnreadable records an unreadable line. Its time is set by dateUnreadable.
func (t *Trace) addUnreadable(who user, file, line int) {
	if t.unreadableCount++; t.unreadableCount > maxUnreadable {
		if t.firstUnlisted == "" {
			t.firstUnlisted = fmt.Sprintf("%s:%d", t.Files[file].Name, line)
		}
		return
	}
	t.unreadable[who] = append(t.unreadable[who], unreadableLine{file: int32(file), line: int32(line)})
}

// dateUnreadable gives each unreadable line a time, and sorts the lines by it. The records must be in the order of their lines.
func (t *Trace) dateUnreadable() {
	fileOf := func(i int) int32 { return int32(t.sources.values[t.records[i].source].file) }
	for _, lines := range t.unreadable {
		for i := range lines {
			u := &lines[i]
			next, _ := slices.BinarySearchFunc(t.records, u, func(r record, u *unreadableLine) int {
				return cmp.Or(cmp.Compare(int32(t.sources.values[r.source].file), u.file), cmp.Compare(r.line, u.line))
			})
			if next > 0 && fileOf(next-1) == u.file {
				u.at = t.records[next-1].at
			} else if next < len(t.records) && fileOf(next) == u.file {
				u.at = t.records[next].at - 1
			}
		}
		slices.SortStableFunc(lines, func(a, b unreadableLine) int { return cmp.Compare(a.at, b.at) })
	}
}

// hiddenBetween returns the place of an unreadable line because of which the user's lines at from and to may belong to
// different leases, or "". That takes the given number of lines, or one line that names the lock.
func (t *Trace) hiddenBetween(who user, from, to int64, needed int) string {
	byTime := func(u unreadableLine, at int64) int { return cmp.Compare(u.at, at) }
	for _, named := range [...]user{who, {lock: who.lock}, {client: who.client}, {}} {
		lines := t.unreadable[named]
		first, _ := slices.BinarySearchFunc(lines, from, byTime)
		end, _ := slices.BinarySearchFunc(lines, to, byTime)
		if len(lines) > 0 && lines[0].at == 0 && named != (user{}) { // such a line may lie anywhere
			first, end = 0, max(end-first, 0)+1
		}
		if needed -= end - first; end > first && (needed <= 0 || named.lock != "") {
			return fmt.Sprintf("%s:%d", t.Files[lines[first].file].Name, lines[first].line)
		}
	}
	return t.firstUnlisted
}

package trace

import (
	"bytes"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// mayConcernLocks is a quick test that every line with an event passes.
func mayConcernLocks(text []byte) bool {
	for i, c := range text {
		switch rest := text[i:]; c {
		case 'l', 'L':
			if len(rest) >= 4 && bytes.EqualFold(rest[:4], []byte("lock")) {
				return true
			}
		case 'e', 'E':
			if len(rest) >= 5 && bytes.EqualFold(rest[:5], []byte("event")) {
				return true
			}
		case '\\':
			if bytes.HasPrefix(rest, []byte(`\u00`)) {
				return true
			}
		}
	}
	return false
}

var (
	eventField = regexp.MustCompile(`(?i)\bevent\W{0,8}[:=]\W{0,8}(` + strings.Join(events, "|") + `)\b|"event"\s*:\s*"?\w*$`)
	quotedLock = regexp.MustCompile(`(?i)"lock\\*"\s*:`)
	lockField  = regexp.MustCompile(`(?i)\block(=|['"]\s*[:=])`)
	holding    = regexp.MustCompile(`(?i)\b(granted|resumed|valid|renewed|written|released|lost)\b`)
)

// resemblesEvent reports whether a text that could not be parsed may describe an event.
func resemblesEvent(text []byte) bool {
	return eventField.Match(text) || quotedLock.Match(text) || lockField.Match(text) && holding.Match(text)
}

// lockVerbs are words that programs use for the events of a lock.
var lockVerbs = strings.Fields(`granted grant acquired acquire obtained obtain locked won got took taken take held hold holding
	entered enter valid renewed renew extended extend refreshed refresh written wrote write released release releasing unlocked
	unlock unlocking freed free lost expired asked refused`)

// lockNouns are words that programs use for a lock.
var lockNouns = []string{"lock", "lease", "mutex", "redlock"}

// resemblesEventName reports whether an unknown value of "event" is probably another word for an event, or a misspelled one.
// Other values are ordinary messages: structlog writes every message under that key.
func resemblesEventName(name string) bool {
	name = strings.ToLower(name)
	plain := name
	for _, noun := range slices.Backward(lockNouns) {
		plain = strings.TrimSuffix(strings.TrimPrefix(plain, noun), noun)
	}
	notLetter := func(r rune) bool { return !unicode.IsLetter(r) }
	plain = strings.TrimFunc(plain, notLetter)
	if plain == "" || slices.Contains(lockVerbs, name) || slices.Contains(lockVerbs, plain) ||
		slices.ContainsFunc(events, func(event string) bool { return misspells(plain, event) }) {
		return true
	}
	words := strings.FieldsFunc(name, notLetter)
	among := func(list []string) bool {
		return slices.ContainsFunc(words, func(word string) bool { return slices.Contains(list, word) })
	}
	return among(lockVerbs) && (among(lockNouns) || !strings.Contains(name, " "))
}

// misspells reports whether two words differ in at most two adjacent letters.
func misspells(a, b string) bool {
	for a != "" && b != "" && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	for a != "" && b != "" && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	return len(a) <= 2 && len(b) <= 2
}

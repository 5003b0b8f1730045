package trace

import (
	"bytes"
	"encoding/json"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// An entry is one JSON object, or one line of key=value pairs, reduced to the fields that can describe an event.
type entry struct {
	root *scope
	// scopes are the entry itself and its nested objects, as far as they have such fields.
	scopes []*scope
	// texts are the string values that may contain another log line, as in Docker's log files.
	texts []field
	// misplaced is a field other than "event" whose value is the name of an event.
	misplaced field
	// foreign is true if the entry has fields that the history format does not define.
	foreign bool

	groups map[group]*scope
	// size counts the fields. Those beyond maxFields are dropped.
	size int
}

// A scope is one object. Loggers put common fields in outer objects, so a scope inherits the fields of its parent.
type scope struct {
	parent *scope
	fields []field
	// mdc is true for logback's mapped diagnostic context, whose fields describe the whole entry.
	mdc bool
}

// A group is the scope that a dotted key such as "billing.client" implies.
type group struct {
	parent *scope
	name   string
}

// A field is a key in lower case with its value.
type field struct {
	key, value string
	kind       valueKind
	scope      *scope
	// unquoted is true if the value has no quotation marks, and is followed by text that is not another field.
	unquoted bool
}

type valueKind uint8

const (
	textValue valueKind = iota
	numberValue
	otherValue // an object, an array, or a boolean other than "shared" and "fenced"
)

// formatKeys are the keys that the history format defines.
var formatKeys = []string{
	"time", "event", "client", "lock", "token", "ttl", "permits", "shared", "lease_id", "granted_at", "text", "clock_error",
	"lock_base64", "lock_namespace", "lock_namespace_base64", "began_at", "applied_at", "fenced",
}

// timeKeys are the keys under which loggers write the time, in order of preference.
var timeKeys = []string{logrusTimeKey, "time", "ts", "timestamp", "@timestamp", "@t", "asctime", "datetime", "timemillis", shortTimeKey}

const (
	// logrusTimeKey is the key to which logrus moves a program's own field "time".
	logrusTimeKey = "fields.time"
	// shortTimeKey is the key of zap's development configuration. It is too common to count beside another time.
	shortTimeKey = "t"
)

// add records a field of a scope, if the field can matter.
func (e *entry) add(s *scope, key, value string, kind valueKind) {
	e.addField(field{key: key, value: value, kind: kind, scope: s})
}

// maxFields bounds the memory and the time that one entry takes.
const maxFields = 200_000

func (e *entry) addField(f field) {
	if e.size++; e.size > maxFields {
		return
	}
	f.key = strings.ToLower(strings.TrimSpace(f.key))
	if dot := strings.LastIndexByte(f.key, '.'); dot >= 0 && f.key != logrusTimeKey {
		f.scope, f.key = e.group(f.scope, f.key[:dot]), f.key[dot+1:]
	}
	own := slices.Contains(formatKeys, f.key)
	e.foreign = e.foreign || !own
	if own || slices.Contains(timeKeys, f.key) || f.key == "stream" || f.key == "log" {
		if len(f.scope.fields) == 0 {
			e.scopes = append(e.scopes, f.scope)
		}
		f.scope.fields = append(f.scope.fields, f)
	}
	switch {
	case f.kind != textValue:
	case !own && provesHolding(eventName(f.value)):
		e.misplaced = f
	case strings.ContainsAny(f.value, "=:") && mayConcernLocks([]byte(f.value)):
		e.texts = append(e.texts, f)
	}
}

func (e *entry) group(parent *scope, name string) *scope {
	if e.groups == nil {
		e.groups = make(map[group]*scope)
	}
	key := group{parent, name}
	if e.groups[key] == nil {
		e.groups[key] = &scope{parent: parent}
	}
	return e.groups[key]
}

// has reports whether any scope of the entry has the key.
func (e *entry) has(key string) bool {
	return slices.ContainsFunc(e.scopes, func(s *scope) bool { return s.has(key) })
}

func (s *scope) has(key string) bool {
	return slices.ContainsFunc(s.fields, func(f field) bool { return f.key == key })
}

// object records the members of the valid JSON object at the start of text, and returns what follows the object.
func (e *entry) object(s *scope, text []byte) []byte {
	for text = skipPunctuation(text[1:]); text[0] != '}'; text = skipPunctuation(text) {
		end := stringEnd(text)
		text = e.value(s, unquote(text[:end]), skipPunctuation(text[end:]))
	}
	return text[1:]
}

// value records the valid JSON value at the start of text, and returns what follows the value.
func (e *entry) value(s *scope, key string, text []byte) []byte {
	switch text[0] {
	case '"':
		end := stringEnd(text)
		e.add(s, key, unquote(text[:end]), textValue)
		return text[end:]
	case '{':
		if key == "time" { // loguru writes {"repr":…,"timestamp":…}
			return e.object(s, text)
		}
		e.add(s, key, "{…}", otherValue)
		return e.object(&scope{parent: s, mdc: key == "mdc"}, text)
	case '[':
		e.add(s, key, "[…]", otherValue)
		return e.array(&scope{parent: s}, key, text)
	}
	end := bytes.IndexAny(text, ",]} \t\r\n")
	switch text[0] {
	case 'n':
	case 't', 'f':
		kind := otherValue
		if name := key[strings.LastIndexByte(key, '.')+1:]; strings.EqualFold(name, "shared") || strings.EqualFold(name, "fenced") {
			kind = textValue
		}
		e.add(s, key, string(text[:end]), kind)
	default:
		e.add(s, key, string(text[:end]), numberValue)
	}
	return text[end:]
}

// array records the elements of the valid JSON array at the start of text, and returns what follows the array.
func (e *entry) array(s *scope, key string, text []byte) []byte {
	for text = skipPunctuation(text[1:]); text[0] != ']'; text = skipPunctuation(text) {
		if key == "kvpList" && text[0] == '{' { // logback writes each field as an object of its own
			text = e.object(s, text)
		} else {
			text = e.value(s, "", text)
		}
	}
	return text[1:]
}

func skipPunctuation(text []byte) []byte { return bytes.TrimLeft(text, ",: \t\r\n") }

// stringEnd returns the length of the quoted string at the start of text, or of the text if the string does not end.
func stringEnd(text []byte) int {
	for i := 1; i < len(text); i++ {
		switch text[i] {
		case '\\':
			i++
		case '"':
			return i + 1
		}
	}
	return len(text)
}

// unquote returns the content of a valid JSON string.
func unquote(quoted []byte) string {
	if bytes.IndexByte(quoted, '\\') < 0 {
		return string(quoted[1 : len(quoted)-1])
	}
	var text string
	_ = json.Unmarshal(quoted, &text) // the string is valid
	return text
}

// objectEnd returns the length of the JSON object at the start of text, or 0 if there is no valid one.
func objectEnd(text []byte) int {
	depth := 0
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '"':
			i += stringEnd(text[i:]) - 1
		case '{':
			depth++
		case '}':
			if depth--; depth > 0 {
				continue
			}
			if json.Valid(text[:i+1]) {
				return i + 1
			}
			return 0
		}
	}
	return 0
}

// pair matches key=value, as the text formats of slog, logrus, zerolog and structlog write it.
var pair = regexp.MustCompile(`(?:^|\s)([\w.@-]+)=("(?:[^"\\]|\\.)*"|'[^']*'|\S*)`)

// delimited matches an unquoted value whose end is clear. slog does not quote brackets, as in {locks}:job or app[12]. Other
// punctuation suggests another syntax, in which the value may end elsewhere.
var delimited = regexp.MustCompile(`^(?:[^"'{}[\],;]|\{[^"'{}[\]=]*\}|\[[^"'{}[\]=]*\])*$`)

// pairs records the key=value pairs of a text, and returns the text before the first pair.
func (e *entry) pairs(s *scope, text []byte) (before []byte) {
	at := pair.FindSubmatchIndex(text)
	if at == nil {
		return text
	}
	for before = text[:at[0]]; at != nil && e.size <= maxFields; {
		f, rest := field{key: string(text[at[2]:at[3]]), value: string(text[at[4]:at[5]]), scope: s}, text[at[1]:]
		text, at = rest, pair.FindSubmatchIndex(rest)
		if at != nil {
			rest = rest[:at[0]]
		}
		switch plain, err := strconv.Unquote(f.value); {
		case err == nil:
			f.value = plain
		case len(f.value) > 1 && f.value[0] == '\'' && f.value[len(f.value)-1] == '\'':
			f.value = f.value[1 : len(f.value)-1]
		case !delimited.MatchString(f.value):
			f.kind = otherValue
		default:
			f.unquoted = len(bytes.TrimSpace(rest)) > 0
		}
		e.addField(f)
	}
	return before
}

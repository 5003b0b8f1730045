package connect

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/alecthomas/kong"

	"github.com/quorumlock/quorumlock/redlock/gateway"
	"github.com/quorumlock/quorumlock/redlock/safetext"
)

// A settingsFile has values for flags that are set neither on the command line nor in the environment. Its keys are
// names of flags.
type settingsFile struct{ values map[string]any }

// ReadSettings reads a JSON settings file.
func ReadSettings(r io.Reader) (kong.Resolver, error) {
	text, err := safetext.ReadAll(r)
	if err != nil {
		return nil, fmt.Errorf("reading the configuration: %w", err)
	}
	values, err := parseSettings(gateway.PlainText(text))
	if err != nil {
		return nil, fmt.Errorf("the configuration %w", err)
	}
	return settingsFile{values}, nil
}

// parseSettings parses a JSON object strictly. It rejects duplicate keys and text after the object. encoding/json would
// silently drop both, and a gateway could then start without its "users" setting. Errors never quote values, which may be
// passwords.
func parseSettings(text []byte) (map[string]any, error) {
	in := json.NewDecoder(bytes.NewReader(text))
	if start, err := in.Token(); err != nil || start != json.Delim('{') {
		return nil, errors.Join(errors.New("is not a JSON object"), err)
	}
	values := make(map[string]any)
	for in.More() {
		token, err := in.Token()
		key, _ := token.(string) // the decoder returns only strings as object keys
		var encoded json.RawMessage
		if err == nil {
			err = in.Decode(&encoded)
		}
		if err != nil {
			return nil, fmt.Errorf("is not a JSON object: line %d: %w", lineAt(text, in), err)
		}
		if _, twice := values[key]; twice {
			return nil, fmt.Errorf("has %.100q twice, again in line %d: write each setting once", key, lineAt(text, in))
		}
		if values[key], err = decodeValue(encoded); err != nil {
			return nil, fmt.Errorf("has an invalid value for %.100q in line %d: %w", key, lineAt(text, in), err)
		}
	}
	if _, err := in.Token(); err != nil {
		return nil, fmt.Errorf("is not a JSON object: line %d: %w", lineAt(text, in), err)
	}
	if rest := text[in.InputOffset():]; len(bytes.TrimSpace(rest)) > 0 {
		what := "something"
		if key := firstKey.FindSubmatch(rest); key != nil {
			what = fmt.Sprintf("%.100q", key[1])
		}
		return nil, fmt.Errorf("has %s after its closing brace in line %d: put all settings in one object", what, lineAt(text, in))
	}
	return values, nil
}

// decodeValue decodes a valid JSON value. Unlike package json, it keeps the bytes of a string, or of the strings in a list, that are
// not valid UTF-8, because they may be part of a path.
func decodeValue(encoded json.RawMessage) (value any, err error) {
	switch encoded[0] {
	case '"':
		return decodeString(encoded)
	case '[':
		var items []json.RawMessage
		err = json.Unmarshal(encoded, &items)
		list := make([]any, len(items))
		for i := 0; i < len(items) && err == nil; i++ {
			if list[i] = items[i]; items[i][0] == '"' { // no setting takes a list of anything else
				list[i], err = decodeString(items[i])
			}
		}
		return list, err
	}
	err = json.Unmarshal(encoded, &value)
	return value, err
}

// jsonEscapes matches a run of escape sequences in a JSON string.
var jsonEscapes = regexp.MustCompile(`(?:\\u.{4}|\\.)+`)

// decodeString decodes the escape sequences of a valid JSON string, and leaves its other bytes unchanged.
func decodeString(quoted []byte) (text string, err error) {
	text = jsonEscapes.ReplaceAllStringFunc(string(quoted[1:len(quoted)-1]), func(escapes string) (decoded string) {
		_ = json.Unmarshal([]byte(`"`+escapes+`"`), &decoded) // the escape sequences are valid
		if strings.Count(decoded, "\ufffd") > strings.Count(strings.ToLower(escapes), `\ufffd`) {
			err = errors.New(`a \u escape is half of a surrogate pair: write the character or the byte itself`)
		}
		return decoded
	})
	return text, err
}

// firstKey matches the first key in JSON text.
var firstKey = regexp.MustCompile(`"([^"\\]+)"\s*:`)

// lineAt returns the number of the line that a decoder of text has reached.
func lineAt(text []byte, in *json.Decoder) int {
	return 1 + bytes.Count(text[:in.InputOffset()], []byte("\n"))
}

// check rejects settings that command does not know. Otherwise a misspelled setting would be ignored, and a typo in "users"
// would turn authentication off. redlock serve and redlock queue may share one file, so each also accepts the top-level
// flags of the other.
func (f settingsFile) check(command *kong.Node) error {
	top := command
	for top.Parent.Type == kong.CommandNode {
		top = top.Parent
	}
	var known []string
	for _, other := range top.Parent.Children {
		flags := other.Flags
		if !slices.ContainsFunc(flags, isConfig) {
			continue
		}
		if other == top {
			for _, child := range other.Children {
				flags = append(slices.Clip(flags), child.Flags...)
			}
		}
		for _, flag := range flags {
			if !isConfig(flag) {
				known = append(known, flag.Name)
			}
		}
	}
	slices.Sort(known)
	for _, key := range slices.Sorted(maps.Keys(f.values)) {
		if !slices.Contains(known, key) {
			return fmt.Errorf("the configuration has an unknown setting %.100q; the settings of redlock %s are %s", key, top.Name, strings.Join(slices.Compact(known), ", "))
		}
	}
	return nil
}

// isConfig reports whether flag is --config, which cannot be set from within the settings file.
func isConfig(flag *kong.Flag) bool { return flag.Name == "config" }

// FlagsOf returns the flags of command, including those inherited from a parent such as redlock queue, but without --help.
func FlagsOf(command *kong.Node) (flags []*kong.Flag) {
	for node := command; node.Type == kong.CommandNode; node = node.Parent {
		flags = append(flags, node.Flags...)
	}
	return flags
}

// FlagOrigin returns where the value of the flag called name came from: "--NAME" for the command line, the name of an
// environment variable, or otherwise "--config".
func FlagOrigin(parsed *kong.Context, name string) string {
	for _, flag := range FlagsOf(parsed.Selected()) {
		if flag.Name != name {
			continue
		}
		if slices.ContainsFunc(parsed.Path, func(p *kong.Path) bool { return p.Flag == flag && !p.Resolved }) {
			return "--" + name
		}
		for _, variable := range flag.Envs {
			if _, set := os.LookupEnv(variable); set {
				return variable
			}
		}
	}
	return "--config"
}

// Validate implements kong.Resolver and accepts everything. Resolve checks the file instead, because only Resolve knows
// which command was selected.
func (settingsFile) Validate(*kong.Application) error { return nil }

// Resolve returns the file's value for a flag, or nil if the environment sets the flag. It rejects a duration without a unit
// and a fraction for an integer flag: kong would read the duration 300 as 300 ns, and would round the integer value 2.5.
func (f settingsFile) Resolve(parsed *kong.Context, _ *kong.Path, flag *kong.Flag) (any, error) {
	if err := f.check(parsed.Selected()); err != nil {
		return nil, err
	}
	for _, name := range flag.Envs {
		if _, set := os.LookupEnv(name); set {
			return nil, nil
		}
	}
	value := f.values[flag.Name]
	number, is := value.(float64)
	switch {
	case !is:
	case flag.Target.Type() == reflect.TypeFor[time.Duration]():
		if number != 0 {
			return nil, fmt.Errorf("the configuration sets %q to %v, without a unit: write a duration such as \"10s\"", flag.Name, value)
		}
	case flag.Target.CanInt() && number != math.Trunc(number):
		return nil, fmt.Errorf("the configuration sets %q to %v: it must be an integer", flag.Name, value)
	}
	return value, nil
}

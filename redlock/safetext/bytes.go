package safetext

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Printable replaces each unprintable character of text, and each byte that is not valid UTF-8, with its Go escape, such as \n
// or \xe9. The result cannot control a terminal or forge a line.
func Printable(text string) string {
	var out strings.Builder
	for text != "" {
		r, size := utf8.DecodeRuneInString(text)
		if character := text[:size]; unicode.IsPrint(r) && utf8.ValidString(character) {
			out.WriteString(character)
		} else {
			out.WriteString(strings.Trim(strconv.Quote(character), `"`))
		}
		text = text[size:]
	}
	return out.String()
}

// KeepBytes adds what package json has lost when it encoded value as the compact JSON text encoded. JSON cannot represent a
// string that is not valid UTF-8, and has U+FFFD in place of each invalid byte.
//
// A struct field "x" with such a string is followed by a field "x_base64" with the exact bytes. If "x" is a list or a map of
// strings, "x_base64" has the same shape, with all its strings in base64.
func KeepBytes(encoded []byte, value any) []byte { return keepBytes(encoded, reflect.ValueOf(value)) }

func keepBytes(encoded []byte, v reflect.Value) []byte {
	if !bytes.Contains(encoded, []byte(`\ufffd`)) && !bytes.Contains(encoded, []byte("\ufffd")) {
		return encoded
	}
	var parts [][]byte
	in := json.NewDecoder(bytes.NewReader(encoded))
	start, _ := in.Token() // encoded is valid JSON, so no call of the decoder fails
	next := func() (part json.RawMessage) {
		_ = in.Decode(&part)
		return part
	}
	switch v = concrete(v); {
	case start == json.Delim('[') && v.Kind() == reflect.Slice:
		for i := range v.Len() {
			parts = append(parts, keepBytes(next(), v.Index(i)))
		}
	case start == json.Delim('{') && v.Kind() == reflect.Struct:
		for in.More() {
			token, _ := in.Token()
			key, _ := token.(string)
			field := concrete(fieldNamed(v, key))
			parts = append(parts, member(key, keepBytes(next(), field)))
			if exact, needed := inBase64(field); needed {
				text, _ := json.Marshal(exact) // strings can always be encoded
				parts = append(parts, member(key+"_base64", text))
			}
		}
	default:
		return encoded
	}
	end := len(bytes.TrimSpace(encoded)) - 1
	return slices.Concat(encoded[:1], bytes.Join(parts, []byte(",")), encoded[end:])
}

func member(key string, value []byte) []byte { return append([]byte(strconv.Quote(key)+":"), value...) }

// concrete returns the value behind any pointers and interfaces.
func concrete(v reflect.Value) reflect.Value {
	for v.Kind() == reflect.Pointer || v.Kind() == reflect.Interface {
		v = v.Elem()
	}
	return v
}

// fieldNamed returns the field of a struct whose tag has the given JSON name, or the zero Value.
func fieldNamed(v reflect.Value, key string) reflect.Value {
	for _, field := range reflect.VisibleFields(v.Type()) {
		if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); name == key {
			found, _ := v.FieldByIndexErr(field.Index)
			return found
		}
	}
	return reflect.Value{}
}

// inBase64 returns a string, or a list or map of strings, in base64. needed is false if all strings are valid UTF-8, and for a
// value of any other type.
func inBase64(v reflect.Value) (exact any, needed bool) {
	encode := func(text reflect.Value) string {
		if text.Kind() != reflect.String {
			return ""
		}
		needed = needed || !utf8.ValidString(text.String())
		return base64.StdEncoding.EncodeToString([]byte(text.String()))
	}
	switch v.Kind() {
	case reflect.Slice:
		list := make([]string, v.Len())
		for i := range list {
			list[i] = encode(v.Index(i))
		}
		exact = list
	case reflect.Map:
		all := make(map[string]string)
		for key, value := range v.Seq2() {
			all[encode(key)] = encode(value)
		}
		exact = all
	default:
		exact = encode(v)
	}
	return exact, needed
}

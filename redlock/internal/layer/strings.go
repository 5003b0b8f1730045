package layer

import (
	"bytes"
	"encoding"
	"errors"
	"reflect"
	"unicode/utf8"
)

// ErrChangedString means that encoding a value as JSON has changed one of its strings.
var ErrChangedString = errors.New("a string is not valid UTF-8, and JSON replaces its invalid bytes with U+FFFD")

// CheckStrings returns [ErrChangedString] if codec is [JSON] and has changed a string of value. data is the encoded value.
func CheckStrings[T any](codec any, value T, data []byte) error {
	if _, isJSON := codec.(JSON[T]); !isJSON {
		return nil
	}
	// Nearly all values end here. The replacement character alone proves nothing, because the value may really contain it.
	if !bytes.Contains(data, []byte(`\ufffd`)) && !bytes.ContainsRune(data, utf8.RuneError) {
		return nil
	}
	if (stringSearch{}).findsInvalid(reflect.ValueOf(value)) {
		return ErrChangedString
	}
	return nil
}

// A stringSearch looks for invalid UTF-8 in the parts of a value that package encoding/json encodes. It holds the references
// that it has followed, because a type with its own MarshalJSON method may contain a cycle.
type stringSearch map[reference]bool

type reference struct {
	typ     reflect.Type
	address uintptr
	length  int
}

func (s stringSearch) findsInvalid(v reflect.Value) bool {
	if !s.isNew(v) {
		return false
	}
	if text, has := textOf(v); has {
		return !utf8.Valid(text)
	}
	switch v.Kind() {
	case reflect.String:
		return !utf8.ValidString(v.String())
	case reflect.Pointer, reflect.Interface:
		return s.findsInvalid(v.Elem())
	case reflect.Struct:
		return s.findsInvalidField(v)
	case reflect.Slice, reflect.Array, reflect.Map:
		for key, element := range v.Seq2() {
			if s.findsInvalid(key) || s.findsInvalid(element) {
				return true
			}
		}
	default:
	}
	return false
}

func (s stringSearch) findsInvalidField(v reflect.Value) bool {
	for field, value := range v.Fields() {
		if (field.IsExported() || field.Anonymous) && field.Tag.Get("json") != "-" && s.findsInvalid(value) {
			return true
		}
	}
	return false
}

// isNew reports whether v has contents that the search has not visited yet, and records the visit.
func (s stringSearch) isNew(v reflect.Value) bool {
	kind := v.Kind()
	if kind != reflect.Pointer && kind != reflect.Map && kind != reflect.Slice {
		return v.IsValid()
	}
	r := reference{typ: v.Type(), address: v.Pointer()}
	if kind == reflect.Slice {
		r.length = v.Len()
	}
	visited := s[r]
	s[r] = true
	return !visited && !v.IsNil()
}

// textOf returns the text of a value that is encoded by its MarshalText method.
func textOf(v reflect.Value) (text []byte, has bool) {
	if v.CanAddr() {
		v = v.Addr()
	}
	if !v.CanInterface() || v.Kind() == reflect.Interface {
		return nil, false
	}
	m, has := reflect.TypeAssert[encoding.TextMarshaler](v)
	if !has {
		return nil, false
	}
	text, _ = m.MarshalText() // an error would have failed the encoding
	return text, true
}

package taskqueue

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/quorumlock/quorumlock/internal/usercode"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
	"github.com/quorumlock/quorumlock/redlock/internal/notice"
)

// A Codec encodes and decodes tasks. It must be safe for concurrent use and must not keep the bytes.
type Codec[T any] interface {
	Marshal(task T) ([]byte, error)
	Unmarshal(data []byte) (T, error)
}

var userCodec = usercode.Func{Name: "taskqueue: a codec"}

// JSON returns the default codec, which uses package encoding/json. That package changes strings that are not valid UTF-8.
// A task with such a string is still added, and a warning is logged.
func JSON[T any]() Codec[T] { return layer.JSON[T]{} }

// Raw returns a codec that passes bytes and strings unchanged.
func Raw[T ~[]byte | ~string]() Codec[T] { return layer.Raw[T]{} }

// A warningCodec logs a warning if JSON changes a string of a task. The task is still added.
type warningCodec[T any] struct {
	Codec[T]
	warnings *notice.Notice
	// about has the attributes of the warning.
	about []any
}

func withWarnings[T any](codec Codec[T], about ...any) Codec[T] {
	return warningCodec[T]{codec, new(notice.Notice), about}
}

func (c warningCodec[T]) Marshal(task T) ([]byte, error) {
	data, err := c.Codec.Marshal(task)
	if changed := layer.CheckStrings(c.Codec, task, data); changed != nil {
		c.warnings.Warn("taskqueue: a handler will get a changed task, because "+changed.Error()+
			": use []byte for binary data, or the codec Raw (WithCodec)", c.about...)
	}
	return data, err
}

// codecs holds the codecs that were set with WithCodec, and tracks which of them are used.
type codecs struct {
	set []any
	// used[i] is true if set[i] matches one of the task types.
	used map[int]bool
	// types holds the names of the task types for which codecOf was called.
	types []string
}

// codecOf returns the codec for tasks of type T: the last one that was set for T, or JSON.
func codecOf[T any](c *codecs) Codec[T] {
	codec := JSON[T]()
	for i, each := range c.set {
		if fitting, ok := each.(Codec[T]); ok {
			codec, c.used[i] = fitting, true
		}
	}
	if name := reflect.TypeFor[T]().String(); !slices.Contains(c.types, name) {
		c.types = append(c.types, name)
	}
	return codec
}

// validate returns an error for each codec that matches none of the task types.
func (c *codecs) validate() error {
	var errs []error
	for i, codec := range c.set {
		if !c.used[i] && len(c.types) > 0 {
			errs = append(errs, fmt.Errorf("codec %T is not for tasks of type %s", codec, strings.Join(c.types, " or ")))
		}
	}
	return errors.Join(errs...)
}

package stampede

import "github.com/quorumlock/quorumlock/redlock/internal/layer"

// A Codec encodes values as bytes and decodes them. It must be safe for concurrent use and must not retain the bytes. If a
// Codec panics, the caller gets a [*PanicError].
type Codec[V any] interface {
	Marshal(v V) ([]byte, error)
	Unmarshal(data []byte) (V, error)
}

// JSON returns the default codec, which uses package encoding/json. That package changes strings that are not valid UTF-8, so a
// value with such a string is not cached: the callers of its load get it, and the Cache logs a warning.
func JSON[V any]() Codec[V] { return layer.JSON[V]{} }

// Raw returns a codec that stores bytes and strings unchanged.
func Raw[V ~[]byte | ~string]() Codec[V] { return layer.Raw[V]{} }

// panicSafe turns the panics of a codec into errors. Most calls of a codec run in goroutines of the Cache, where a panic
// would crash the process.
type panicSafe[V any] struct{ Codec[V] }

func (c panicSafe[V]) Marshal(v V) (data []byte, err error) {
	defer recoverError(&err)
	return c.Codec.Marshal(v)
}

func (c panicSafe[V]) Unmarshal(data []byte) (v V, err error) {
	defer recoverError(&err)
	return c.Codec.Unmarshal(data)
}

func recoverError(err *error) { //nolint:gocritic // a deferred call sets its caller's result
	if p := recover(); p != nil {
		*err = newPanicError(p)
	}
}

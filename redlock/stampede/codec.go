package stampede

import (
	"context"

	"github.com/quorumlock/quorumlock/internal/usercode"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
)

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

// codecFuncs are the methods of a Codec, for callCodec. They are made once, so that a hit allocates no closure.
type codecFuncs[V any] struct {
	marshal   func(V) (encoding, error)
	unmarshal func([]byte) (V, error)
}

// An encoding is the result of a codec's Marshal.
type encoding struct {
	payload []byte
	// lossy is not nil if the codec has changed the value.
	lossy error
}

func funcsOf[V any](codec Codec[V]) codecFuncs[V] {
	return codecFuncs[V]{unmarshal: codec.Unmarshal, marshal: func(v V) (encoding, error) {
		payload, err := codec.Marshal(v)
		if err != nil {
			return encoding{}, err
		}
		return encoding{payload, layer.CheckStrings(codec, v, payload)}, nil
	}}
}

// callCodec calls a function of the Cache's codec, and turns its faults into errors. A goroutine of the Cache gives up after its
// timeout, so that a codec that blocks cannot keep a key claimed.
func callCodec[V, In, Out any](c *Cache[V], by caller, f func(In) (Out, error), in In) (out Out, err error) {
	code := usercode.Func{Name: "stampede: a codec", Log: c.cfg.log}
	if by.timeout > 0 {
		ctx, cancel := context.WithTimeoutCause(context.Background(), by.timeout, errLoadTimeout)
		defer cancel()
		own := in // a copy, so that only this path allocates
		return await(ctx, &c.hookCalls, code, func() (Out, error) { return f(own) })
	}
	code.Run(func() (err error) {
		out, err = f(in)
		return err
	}, func(result error) { err = publicError(result) })
	return out, err
}

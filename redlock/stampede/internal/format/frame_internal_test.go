package format

import (
	"errors"
	"reflect"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// longestTTL is the longest TTL that a Cache accepts.
const longestTTL = 10 * 365 * 24 * time.Hour

func TestStoredValueFrame_IsUnchangedByEncodeAndDecode(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		f := Frame{
			Absent:  rapid.Bool().Draw(t, "absent"),
			Mark:    rapid.Uint64().Draw(t, "mark"),
			Fresh:   time.Duration(rapid.Int64Range(0, int64(longestTTL/time.Millisecond)).Draw(t, "fresh")) * time.Millisecond,
			Hard:    time.Duration(rapid.Int64Range(0, int64(3*longestTTL/time.Millisecond)).Draw(t, "hard")) * time.Millisecond,
			Delta:   time.Duration(rapid.Int64Range(0, int64(time.Hour/time.Microsecond)).Draw(t, "delta")) * time.Microsecond,
			Payload: rapid.SliceOfN(rapid.Byte(), 0, 100).Draw(t, "payload"),
		}
		blob := f.Encode()
		got, err := DecodeFrame(blob)
		if err != nil {
			t.Fatal(err)
		}
		if len(got.Payload) == 0 && len(f.Payload) == 0 {
			got.Payload = f.Payload
		}
		if !reflect.DeepEqual(got, f) {
			t.Fatalf("decoded %+v, want %+v", got, f)
		}
		if m := MarkOf(blob); m != string(blob[2:10]) {
			t.Fatalf("markOf() = %q, want bytes 2 to 9 of the frame", m)
		}
	})
}

func TestDecodeFrame_ReturnsValidFrameOrErrorForRandomBytes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		data := rapid.SliceOfN(rapid.Byte(), 0, 60).Draw(t, "data")
		f, err := DecodeFrame(data)
		switch {
		case err != nil && !errors.Is(err, errFrame):
			t.Fatalf("decodeFrame() = %v, want nil or errFrame", err)
		case err == nil && (f.Fresh < 0 || f.Hard < 0 || f.Delta < 0):
			t.Fatalf("negative times: %+v", f)
		}
	})
}

package stampede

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
		f := frame{
			absent:  rapid.Bool().Draw(t, "absent"),
			mark:    rapid.Uint64().Draw(t, "mark"),
			fresh:   time.Duration(rapid.Int64Range(0, int64(longestTTL/time.Millisecond)).Draw(t, "fresh")) * time.Millisecond,
			hard:    time.Duration(rapid.Int64Range(0, int64(3*longestTTL/time.Millisecond)).Draw(t, "hard")) * time.Millisecond,
			delta:   time.Duration(rapid.Int64Range(0, int64(time.Hour/time.Microsecond)).Draw(t, "delta")) * time.Microsecond,
			payload: rapid.SliceOfN(rapid.Byte(), 0, 100).Draw(t, "payload"),
		}
		blob := f.encode()
		got, err := decodeFrame(blob)
		if err != nil {
			t.Fatal(err)
		}
		if len(got.payload) == 0 && len(f.payload) == 0 {
			got.payload = f.payload
		}
		if !reflect.DeepEqual(got, f) {
			t.Fatalf("decoded %+v, want %+v", got, f)
		}
		if m := markOf(blob); m != string(blob[2:10]) {
			t.Fatalf("markOf() = %q, want bytes 2 to 9 of the frame", m)
		}
	})
}

func TestDecodeFrame_ReturnsValidFrameOrErrorForRandomBytes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		data := rapid.SliceOfN(rapid.Byte(), 0, 60).Draw(t, "data")
		f, err := decodeFrame(data)
		switch {
		case err != nil && !errors.Is(err, errFrame):
			t.Fatalf("decodeFrame() = %v, want nil or errFrame", err)
		case err == nil && (f.fresh < 0 || f.hard < 0 || f.delta < 0):
			t.Fatalf("negative times: %+v", f)
		}
	})
}

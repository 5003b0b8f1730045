package transport

import (
	"io"
	"testing"
)

func TestIsReset_IsFalseForASkippedRequest(t *testing.T) {
	if reset, skipped := IsReset(io.EOF), IsReset(skipError{io.EOF}); !reset || skipped {
		t.Errorf("IsReset = %t for EOF and %t for a request that is skipped after EOF, want true and false", reset, skipped)
	}
}

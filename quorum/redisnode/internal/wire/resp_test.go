package wire

import (
	"strings"
	"testing"
)

func TestAwaitWholeReply_AcceptsOnlyCompleteReplies(t *testing.T) {
	for _, reply := range []string{
		"$17\r\n1766724144 123456\r\n", "-NOSCRIPT unknown\r\n", "*3\r\n:1\r\n:2\r\n*2\r\n:9\r\n$4\r\na\r\nb\r\n",
	} {
		for n := range len(reply) + 1 {
			if whole := NewDecoder(strings.NewReader(reply[:n])).AwaitWholeReply(); whole != (n == len(reply)) {
				t.Errorf("awaitWholeReply(%q) = %v, want true only for the complete reply", reply[:n], whole)
			}
		}
	}
	for _, other := range []string{">1\r\n:1\r\n", "$-1\r\n", "$9223372036854775807\r\n", "*9223372036854775807\r\n", "\r\n"} {
		if NewDecoder(strings.NewReader(other)).AwaitWholeReply() {
			t.Errorf("%q is not left to the read loop", other)
		}
	}
}

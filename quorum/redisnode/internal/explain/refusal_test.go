package explain

import (
	"testing"

	"github.com/quorumlock/quorumlock/quorum"
)

func TestStoredNothing_IsFalseUnlessErrorPrecedesEveryWrite(t *testing.T) {
	for reply, want := range map[string]struct{ ofCall, ofWriter, ofReader bool }{
		"LOADING Redis is loading the dataset in memory":                                  {true, true, true},
		"OOM command not allowed when used memory > 'maxmemory'.":                         {true, true, true},
		"NOPERM this user has no permissions to access one of the keys used as arguments": {true, true, false},
		"NOPERM this user has no permissions to run the 'del' command":                    {true, false, false},
		"WRONGTYPE Operation against a key holding the wrong kind of value":               {false, true, false},
		"ERR upstream failure": {false, false, false},
	} {
		ofWriter, ofReader := StoredNothing(&quorum.Op{}, reply), StoredNothing(&quorum.Op{Shared: true}, reply)
		if ofCall := RanNothing(reply); ofCall != want.ofCall || ofWriter != want.ofWriter || ofReader != want.ofReader {
			t.Errorf("%s: certain for a call %t, a writer %t, a reader %t; want %+v", reply, ofCall, ofWriter, ofReader, want)
		}
	}
}

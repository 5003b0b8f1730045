package layer_test

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/redlock"
	"github.com/quorumlock/quorumlock/redlock/internal/layer"
)

func TestNodesAreSilent_OnlyIfEveryNameWouldWaitAndFail(t *testing.T) {
	var (
		silent      = &quorum.NodeError{Err: os.ErrDeadlineExceeded}
		noReplicas  = &quorum.NodeError{Code: "REPLICAS", Err: errors.New("too few replicas")}
		full        = &quorum.NodeError{Code: "OOM", Err: errors.New("out of memory")}
		wrongType   = &quorum.NodeError{Code: "WRONGTYPE", Permanent: true, Err: errors.New("wrong kind of value")}
		quarantined = &quorum.NodeError{Err: &quorum.QuarantineError{}}
	)
	failure := func(kind error, nodes ...*quorum.NodeError) error {
		return fmt.Errorf("%w: %w", kind, &quorum.MissError{Size: 3, Need: 2, Nodes: nodes})
	}
	for name, tc := range map[string]struct {
		err  error
		want bool
	}{
		"no error":                        {nil, false},
		"two silent nodes":                {failure(redlock.ErrNoQuorum, silent, silent), true},
		"two groups without replicas":     {failure(redlock.ErrNoQuorum, noReplicas, noReplicas), true},
		"a silent node and a full one":    {failure(redlock.ErrNoQuorum, silent, full), true},
		"a silent node and a quarantine":  {failure(redlock.ErrNoQuorum, silent, quarantined), true},
		"two silent nodes and a bad name": {failure(redlock.ErrNoQuorum, silent, silent, wrongType), true},
		"one silent node and a bad name":  {failure(redlock.ErrNoQuorum, silent, wrongType, wrongType), false},
		"a bad name":                      {failure(redlock.ErrNoQuorum, wrongType, wrongType), false},
		"two full nodes":                  {failure(redlock.ErrNoQuorum, full, full), false},
		"a quarantine":                    {failure(redlock.ErrNoQuorum, quarantined, quarantined), false},
		"a process that is short of time": {failure(redlock.ErrBusy, silent, silent), false},
	} {
		if got := layer.NodesAreSilent(tc.err); got != tc.want {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
	}
}

package quorum_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/quorumlock/quorumlock/quorum"
)

func TestMissError_MessageStatesReason(t *testing.T) {
	refused := &quorum.NodeError{Node: "n2", Err: errors.New("connection refused")}
	auth := &quorum.NodeError{Node: "n3", Code: "NOAUTH", Permanent: true, Err: errors.New("NOAUTH authentication required")}
	tests := map[string]struct {
		err  quorum.MissError
		want string
	}{
		"held": {
			quorum.MissError{Reason: quorum.Held, Holder: "secret value", Size: 3, Need: 2},
			"another owner holds the lock on a majority of the nodes", // the holder's value must not appear in logs
		},
		"split": {quorum.MissError{Reason: quorum.Split}, "no owner holds the lock on a majority of the nodes"},
		"slow": {
			quorum.MissError{Reason: quorum.Slow, Left: 1500 * ms},
			"the nodes granted the lock too late, with 1.5s of validity left (use a longer TTL)",
		},
		"gone": {quorum.MissError{Reason: quorum.Gone}, "too few nodes still hold the lock"},
		"no quorum": {
			quorum.MissError{Reason: quorum.NoQuorum, Size: 3, Need: 2, Nodes: []*quorum.NodeError{refused, auth}},
			"2 of 3 nodes failed, and the quorum is 2; node n2: connection refused; node n3: NOAUTH authentication required",
		},
		"the only node": {
			quorum.MissError{Reason: quorum.NoQuorum, Size: 1, Need: 1, Nodes: []*quorum.NodeError{refused}},
			"node n2: connection refused",
		},
		"held, with a failure": {
			quorum.MissError{Reason: quorum.Held, Nodes: []*quorum.NodeError{refused}},
			"another owner holds the lock on a majority of the nodes; node n2: connection refused",
		},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			if got := tc.err.Error(); got != tc.want {
				t.Errorf("Error() = %q, want %q", got, tc.want)
			}
		})
	}
}

func TestJoinNodeErrors_ListsEachCauseOnce(t *testing.T) {
	on := func(node string, err error) error { return &quorum.NodeError{Node: node, Err: err} }
	refused := func(addr string) error { return fmt.Errorf("dial tcp %s: connect: connection refused", addr) }
	dialing := func(took string) error { return fmt.Errorf("the dial has not finished after %s, and continues", took) }
	loading := errors.New("LOADING")
	const quarantine = ", because a new, restarted or flushed server may have lost locks, as may one that has crashed or evicts keys"
	tests := map[string]struct {
		errs []error
		want string
	}{
		"one node keeps its details": {[]error{nil, on("a", refused("[::1]:1"))}, "node a: dial tcp [::1]:1: connect: connection refused"},
		"addresses differ": {
			[]error{on("a", refused("[::1]:1")), on("b", loading), on("c", refused("10.0.0.3:1"))},
			"nodes a, c: dial tcp: connect: connection refused; node b: LOADING",
		},
		"dial times differ": {[]error{on("a", dialing("501ms")), on("b", dialing("1.2s"))}, "nodes a, b: the dial has not finished, and continues"},
		"one node is suspended": {
			[]error{on("a", fmt.Errorf("%w: %w", quorum.ErrSuspended, loading)), on("b", loading)}, "nodes a, b: LOADING",
		},
		"quarantines began together or apart": {
			[]error{
				on("a", &quorum.QuarantineError{Left: 30286 * ms}), on("b", &quorum.QuarantineError{Left: 30283 * ms}),
				on("c", &quorum.QuarantineError{Left: 5000 * ms}),
			},
			"nodes a, b: in quarantine for another 30s" + quarantine + "; node c: in quarantine for another 5s" + quarantine,
		},
		"other errors stay as they are": {[]error{fmt.Errorf("first: %w", on("a", loading)), on("b", loading)}, "first: node a: LOADING; node b: LOADING"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			joined := quorum.JoinNodeErrors(tc.errs...)
			if got := joined.Error(); got != tc.want {
				t.Errorf("Error() = %q, want %q", got, tc.want)
			}
			for _, err := range tc.errs {
				if err != nil && !errors.Is(joined, err) {
					t.Errorf("the result does not wrap %v", err)
				}
			}
		})
	}
	if err := quorum.JoinNodeErrors(nil, nil); err != nil {
		t.Errorf("JoinNodeErrors(nil, nil) = %v, want nil", err)
	}
}

// errors.Is and errors.As reach every node's error through a MissError, even a wrapped one.
func TestMissError_UnwrapsToNodeErrors(t *testing.T) {
	cause := errors.New("no route to host")
	miss := &quorum.MissError{Nodes: []*quorum.NodeError{
		{Node: "n1", Err: errors.New("other")},
		{Node: "n2", Code: "NOPERM", Err: fmt.Errorf("dial: %w", cause)},
	}}
	wrapped := fmt.Errorf("acquiring: %w", miss)
	if !errors.Is(wrapped, cause) {
		t.Errorf("errors.Is(%v, %v) = false", wrapped, cause)
	}
	var node *quorum.NodeError
	if !errors.As(wrapped, &node) || node != miss.Nodes[0] {
		t.Errorf("errors.As to a NodeError gives %v, want the first node's", node)
	}
	var again *quorum.MissError
	if !errors.As(wrapped, &again) || again != miss {
		t.Errorf("errors.As to a MissError gives %v, want the miss", again)
	}
	if got := len(miss.Unwrap()); got != 2 {
		t.Errorf("Unwrap() has %d errors, want 2", got)
	}
	if got := (&quorum.MissError{}).Unwrap(); len(got) != 0 {
		t.Errorf("Unwrap() of a miss without failures = %v", got)
	}
}

// A MissError is permanent if so many nodes have permanent errors that the rest cannot form a quorum.
func TestMissError_IsPermanentWhenQuorumIsImpossible(t *testing.T) {
	tests := map[string]struct {
		size, need, permanent, passing int
		want                           bool
	}{
		"only transient errors":                      {3, 2, 0, 3, false},
		"one of three is permanent":                  {3, 2, 1, 2, false},
		"three of five are permanent":                {5, 3, 3, 0, true},
		"one is permanent, all are needed":           {3, 3, 1, 0, true},
		"the only node is permanent":                 {1, 1, 1, 0, true},
		"two of five are permanent, four are needed": {5, 4, 2, 1, true},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			miss := quorum.MissError{Size: tc.size, Need: tc.need}
			for i := range tc.permanent + tc.passing {
				miss.Nodes = append(miss.Nodes, &quorum.NodeError{Permanent: i < tc.permanent, Err: errors.New("x")})
			}
			if got := miss.Permanent(); got != tc.want {
				t.Errorf("Permanent() with %d of %d permanent errors and a quorum of %d = %v, want %v",
					tc.permanent, tc.size, tc.need, got, tc.want)
			}
		})
	}
}

func TestKindAndVerdict_HaveStringNames(t *testing.T) {
	var kinds, verdicts []string
	for k := quorum.Acquire; k <= quorum.Withdraw+1; k++ {
		kinds = append(kinds, k.String())
	}
	for v := quorum.Failed; v <= quorum.Quarantined+1; v++ {
		verdicts = append(verdicts, v.String())
	}
	if got, want := fmt.Sprint(kinds), "[acquire extend heal release inspect handover raise hello open withdraw unknown]"; got != want {
		t.Errorf("kinds are called %s, want %s", got, want)
	}
	if got, want := fmt.Sprint(verdicts), "[failed mine free other late quarantined unknown]"; got != want {
		t.Errorf("verdicts are called %s, want %s", got, want)
	}
}

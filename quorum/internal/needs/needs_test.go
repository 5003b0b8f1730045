package needs_test

import (
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/internal/needs"
	"github.com/quorumlock/quorumlock/quorum/internal/rules"
)

func TestOf_EachOperation(t *testing.T) {
	const no, yes = false, true
	for name, tc := range map[string]struct {
		op                           quorum.Op
		openNode, replicas, deadline bool
	}{
		"acquire":                    {quorum.Op{Kind: quorum.Acquire}, yes, yes, yes},
		"acquire, still held":        {quorum.Op{Kind: quorum.Acquire, StillHeld: true}, yes, yes, yes},
		"heal":                       {quorum.Op{Kind: quorum.Heal}, yes, yes, yes},
		"hand over":                  {quorum.Op{Kind: quorum.HandOver}, yes, yes, yes},
		"take over":                  {quorum.Op{Kind: quorum.HandOver, Resumes: true}, yes, yes, yes},
		"take over, still held":      {quorum.Op{Kind: quorum.HandOver, Resumes: true, StillHeld: true}, no, yes, yes},
		"extend":                     {quorum.Op{Kind: quorum.Extend, TTL: time.Second}, no, yes, no},
		"resume":                     {quorum.Op{Kind: quorum.Extend, Resumes: true}, yes, yes, no},
		"resume, still held":         {quorum.Op{Kind: quorum.Extend, Resumes: true, StillHeld: true}, no, yes, no},
		"raise":                      {quorum.Op{Kind: quorum.Raise}, no, yes, no},
		"read the counter":           {quorum.Op{Kind: quorum.Raise, Resumes: true}, yes, yes, no},
		"release":                    {quorum.Op{Kind: quorum.Release}, no, no, no},
		"release that keeps the key": {quorum.Op{Kind: quorum.Release, TTL: time.Second}, no, yes, no},
		"inspect":                    {quorum.Op{Kind: quorum.Inspect, TTL: time.Second}, no, no, no},
		"inspect as a proof":         {quorum.Op{Kind: quorum.Inspect, Guarded: true}, yes, yes, no},
		"inspect before resuming":    {quorum.Op{Kind: quorum.Inspect, Resumes: true}, yes, yes, no},
		"inspect, still held":        {quorum.Op{Kind: quorum.Inspect, Resumes: true, StillHeld: true}, no, yes, no},
		"hello":                      {quorum.Op{Kind: quorum.Hello}, no, no, no},
		"hello as a proof":           {quorum.Op{Kind: quorum.Hello, Confirmed: true}, no, yes, no},
		"open":                       {quorum.Op{Kind: quorum.Open}, no, no, no},
		"withdraw":                   {quorum.Op{Kind: quorum.Withdraw}, no, no, no},
		"an unknown kind":            {quorum.Op{Kind: quorum.Withdraw + 1}, yes, yes, yes},
	} {
		t.Run(name, func(t *testing.T) {
			want := rules.Needs{Replicas: tc.replicas, Deadline: tc.deadline}
			if got := needs.Of(&tc.op); got != want {
				t.Errorf("without the restart guard: %+v, want %+v", got, want)
			}
			tc.op.Guard, want.OpenNode = &quorum.Guard{}, tc.openNode
			if got := needs.Of(&tc.op); got != want {
				t.Errorf("with the restart guard: %+v, want %+v", got, want)
			}
		})
	}
}

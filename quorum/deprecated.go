package quorum

import (
	"context"

	"github.com/quorumlock/quorumlock/internal/advice"
)

// Admit is the former name of [Engine.AwaitOpening].
//
// Deprecated: use AwaitOpening.
func (e *Engine) Admit(ctx context.Context, failure *MissError) bool {
	return e.AwaitOpening(ctx, failure)
}

// PassTurnOn is [Engine.PassTurn] with the longest timeout.
//
// Deprecated: use PassTurn.
func (e *Engine) PassTurnOn(key string) { e.PassTurn(key, MaxTimeout) }

// MissingReplicasAdvice says what to do about a group that has fewer working replicas than the declared number.
//
// Deprecated: the errors and findings that need this advice already contain it.
func MissingReplicasAdvice(declared int) string { return advice.MissingReplicas(declared) }

// ExtraReplicasAdvice says what to do about a group that has more replicas online than are declared.
//
// Deprecated: the errors and findings that need this advice already contain it.
func ExtraReplicasAdvice(online int) string { return advice.ExtraReplicas(online) }

// SharedAddressAdvice says what to do if the primary lists several replicas under one address.
//
// Deprecated: the errors and findings that need this advice already contain it.
const SharedAddressAdvice = advice.SharedAddress

// UnsupportedGroupAdvice says what to do about a service that lacks a command that a replicated group needs.
//
// Deprecated: the errors and findings that need this advice already contain it.
const UnsupportedGroupAdvice = advice.UnsupportedGroup

// Package survey holds what redlock doctor learns from the servers that would decide a failover, and from those that would take
// over. Package redisnode collects these facts, and package doctor judges them. They follow Redis closely, so they are not part of
// the public API.
package survey

import (
	"context"
	"errors"
	"time"
)

// A TrialError is the reason why a node, or a quorum of nodes, has failed a trial lock.
type TrialError struct {
	Err error
	// Renews is true if leases can be renewed nevertheless.
	Renews bool
}

func (e *TrialError) Error() string { return e.Err.Error() }
func (e *TrialError) Unwrap() error { return e.Err }

// StillRenews reports whether the outermost TrialError in err lets leases be renewed.
func StillRenews(err error) bool {
	failure, is := errors.AsType[*TrialError](err)
	return is && failure.Renews
}

// A Request says what to survey.
type Request struct {
	// Key is the key of the trial lock, without the prefix of a hash tag.
	Key string
	// Guarded is true if the client uses the restart guard.
	Guarded bool
	// OnlyRenewal asks only for Report.RenewErr: whether the server accepts the write of a renewal, even if it grants no lock.
	OnlyRenewal bool
	// OnlyTokens asks only for Report.TokenErr.
	OnlyTokens bool
}

type tokenCheckKey struct{}

// WithTokenCheck returns a context that says whether a readiness check stands for locks with fencing tokens. Only a caller that
// knows the options of all locks can say so, as the gateway does.
func WithTokenCheck(ctx context.Context, on bool) context.Context {
	return context.WithValue(ctx, tokenCheckKey{}, on)
}

// ChecksTokens returns the value of [WithTokenCheck], or false.
func ChecksTokens(ctx context.Context) bool { return ctx.Value(tokenCheckKey{}) == true }

// A Report is the result of a survey of one node.
type Report struct {
	// RenewErr and ReleaseErr are the errors with which the node has refused to renew and to release a trial lock that it had granted.
	RenewErr, ReleaseErr error
	// TokenErr is why the Redis user can get no fencing token for any lock.
	TokenErr error
	// RunIDs has the run_ids of two primaries that the node's address has led to at the same time. Otherwise it is nil.
	RunIDs []string
	// Primary is the server that stores the node's locks. It is zero if that server has not replied.
	Primary Server
	// Replicas are the online replicas. If some are missing, it also has those that the Sentinels or the Cluster know, and that
	// reply. If the primary has not replied, it has all of those.
	Replicas []Server
	// Sentinels has an entry for each Sentinel of the URL that has named a primary.
	Sentinels []Sentinel
	// Cluster is nil unless a server of a Cluster has named the tag's shard.
	Cluster *Cluster
}

// A Server is what a data server has replied to the lock's user.
type Server struct {
	Addr string
	// Followed is true if clients would connect to Addr after a failover. HasLogin is true if the lock's credentials, if there are
	// any, were sent there.
	Followed, HasLogin bool
	// Err is why the server could not be used at all. Refusal is the code of that error if it is a reply.
	Err     error
	Refusal string
	// Denied lists the ACL rules that the lock's user lacks, such as "+pexpire". Unknown lists the commands that locks need and the
	// server does not have, and UnknownToSentinel those that Sentinel needs.
	Denied, Unknown, UnknownToSentinel []string
	// Info has the fields of INFO, and Config some settings. Each is empty if the user may not read it.
	Info, Config map[string]string
	// ClockOffset is how far the server's clock is ahead of this machine's, give or take ClockError. Both are 0 if unknown.
	ClockOffset, ClockError time.Duration
	// SentinelRights says what the Sentinels may do on this server.
	SentinelRights Rights
	// Rejects lists the servers that could not replicate this one, because it refuses their masteruser and masterauth.
	Rejects []string
	// KnowsReplicationRights is true if the permission of the other servers to run PSYNC here was checked too.
	KnowsReplicationRights bool
}

// Rights are the permissions of another program's Redis user.
type Rights struct {
	// Known is false if the lock's user may not look them up.
	Known bool
	// Denied lists the ACL rules that the other user lacks.
	Denied []string
}

// A Sentinel is one Sentinel's view of the group.
type Sentinel struct {
	Addr string
	// Primary is nil if the Sentinel does not reveal it.
	Primary *Instance
	// Replicas and Peers are the replicas and the other Sentinels that it knows.
	Replicas, Peers []Instance
	// ListsReplicas is true if Replicas is complete. The user may lack the permission, and a replica can ask not to be listed.
	ListsReplicas bool
	// FailoverTimeout is the setting failover-timeout, or 0 if it is unknown.
	FailoverTimeout time.Duration
	// PeerRights says what the other Sentinels may do on this one.
	PeerRights Rights
}

// An Instance is what a Sentinel knows about a server or about another Sentinel.
type Instance struct {
	Addr  string
	Flags []string
	// SincePing and SinceValidPing are the times since the latest reply to PING, and since the latest one that was no error.
	SincePing, SinceValidPing time.Duration
	// HasInfo is true if a server has ever replied to INFO, and SinceInfo is the time since then.
	HasInfo   bool
	SinceInfo time.Duration
	// SinceHello is the time since another Sentinel's latest announcement.
	SinceHello time.Duration
	// HasPriorityZero is true for a replica that must never be promoted.
	HasPriorityZero bool
}

// A Cluster is what the servers of a Cluster say about the election of a new primary for the tag's shard.
type Cluster struct {
	// PrimaryID identifies the shard's primary, and PrimaryAddr is the address that it announces.
	PrimaryID, PrimaryAddr string
	// Seeds are the addresses of the URL. One has an Err unless it has named that primary.
	Seeds []Server
	// Voters are the other primaries that have slots, by ID.
	Voters map[string]Server
	// Views has the reply of each server to CLUSTER NODES, by the IDs of that server and of the member. It is empty if the user may
	// not ask.
	Views map[string]map[string]Member
}

// A Member is what one server of a Cluster knows about another.
type Member struct {
	Addr string
	// PrimaryID is the ID of the server that the member replicates, or "-".
	PrimaryID string
	// Flags also has "disconnected" if the link on the Cluster bus is down.
	Flags []string
}

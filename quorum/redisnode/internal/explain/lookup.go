package explain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/dial"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lookup"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/wire"
)

// sentinelRights are the permissions that a lookup uses on a Sentinel.
const sentinelRights = "+sentinel|get-master-addr-by-name +sentinel|sentinels +sentinel|myid +sentinel|master"

// ClassifyLookup diagnoses err if it says that the primary was not found, or belongs to another installation. The failure of a
// lookup is permanent only if that is true of every address.
func ClassifyLookup(err error) (d Diagnosis, is bool) {
	if refusal, is := errors.AsType[*sentinelClientError](err); is {
		return refusal.Diagnosis, true
	}
	failed, is := errors.AsType[*lookup.Error](err)
	if !is {
		return classifyInformant(lookup.ErrForeign), errors.Is(err, lookup.ErrForeign)
	}
	d.Permanent = true
	for _, f := range failed.Failures {
		one := classifyInformant(f.Err)
		d = Diagnosis{cmp.Or(d.Code, one.Code), d.Permanent && one.Permanent, cmp.Or(d.Advice, one.Advice)}
	}
	return d, true
}

// classifyInformant diagnoses the error of one Sentinel or Cluster server that was asked for the primary.
func classifyInformant(err error) Diagnosis {
	switch {
	case errors.Is(err, lookup.ErrUnknownName):
		return Diagnosis{"ERR", false, "check master_name"}
	case errors.Is(err, lookup.ErrNoSlots):
		return Diagnosis{"CLUSTERDOWN", false, "the servers are running, but the Cluster has not been created: see redis-cli --cluster create"}
	case errors.Is(err, lookup.ErrUnassigned):
		return Diagnosis{"CLUSTERDOWN", false, "see redis-cli --cluster check"}
	case errors.Is(err, lookup.ErrForeign):
		return Diagnosis{Advice: "the address may have been reused: check that all addresses of the URL lead to one installation"}
	}
	d := Classify(err)
	switch text := err.Error(); {
	case d.Code == "NOAUTH":
		d.Advice = "the Sentinels or Cluster servers require a password: write it before the @ of the URL"
	case d.Code == "NOPERM" && strings.Contains(text, "'cluster"):
		d.Advice = "grant the user +cluster|slots"
	case d.Code == "NOPERM" && strings.Contains(text, "'sentinel"):
		d.Advice = "grant the Sentinels' user " + sentinelRights
	}
	return d
}

// A sentinelClientError is the refusal of a Sentinel to name the primary to the application's Sentinel client. It does not wrap
// the reply, which would be mistaken for a reply of the primary.
type sentinelClientError struct {
	text string
	Diagnosis
}

func (e *sentinelClientError) Error() string { return "finding the primary: " + e.text }

// SentinelClient converts an error reply in the dial of a Sentinel client to a sentinelClientError.
func SentinelClient(err error) error {
	reply, is := errors.AsType[redis.Error](err)
	switch {
	case !is:
		return err
	case errors.Is(err, redis.Nil):
		return &sentinelClientError{lookup.ErrUnknownName.Error(), classifyInformant(lookup.ErrUnknownName)}
	}
	return &sentinelClientError{Presentable(err).Error(), classifyInformant(reply)}
}

// isASentinel is the error of a connection that was meant for a server with data.
const isASentinel = "the server is a Sentinel, which stores no locks"

// IfSentinel replaces err, the error of a command on cn, if the command is unknown because the server is a Sentinel.
func IfSentinel(ctx context.Context, cn *redis.Conn, err error) error {
	if strings.Contains(err.Error(), "unknown command") && strings.Contains(cn.Info(ctx, "server").Val(), "_mode:sentinel") {
		return &dial.LayerError{Err: wire.ServerError("ERR " + isASentinel)}
	}
	return err
}

// WithLookupAdvice adds the advice for a failed lookup to err. If all servers have refused the lookup for good, the result is an
// error reply, so that callers can tell a wrong password from an outage.
func WithLookupAdvice(err error) error {
	d, is := ClassifyLookup(err)
	switch {
	case !is || d.Advice == "":
		return err
	case d.Permanent && d.Code != "":
		return wire.ServerError(fmt.Sprintf("%s %v (%s)", d.Code, err, d.Advice))
	}
	return fmt.Errorf("%w (%s)", err, d.Advice)
}

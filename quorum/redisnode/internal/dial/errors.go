package dial

import (
	"errors"
	"net"

	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/lookup"
)

// A LayerError adds one layer of wrapping to an I/O error. go-redis unwraps errors once while it initializes a connection,
// and so removes this layer instead of a part of the real error.
type LayerError struct{ Err error }

func (e *LayerError) Error() string { return e.Err.Error() }
func (e *LayerError) Unwrap() error { return e.Err }

// An AdvisedError carries advice that cannot be derived from the error alone, because the probable cause depends on
// the step at which the error occurred.
type AdvisedError struct {
	Err    error
	Advice string
}

func (e *AdvisedError) Error() string { return e.Err.Error() }
func (e *AdvisedError) Unwrap() error { return e.Err }

// A TargetError is an error of opening a connection, with the server that it concerns. Its text is that of Err.
type TargetError struct {
	Err error
	// Target is nil if no Finder has chosen the address, or if the lookup itself has failed.
	Target *lookup.Candidate
}

func (e *TargetError) Error() string { return e.Err.Error() }
func (e *TargetError) Unwrap() error { return e.Err }

// ErrSpeaksTLS is the error of a connection without TLS on which the server has sent a TLS record.
var ErrSpeaksTLS = errors.New("the server speaks TLS")

// TLSAlert returns the text of the TLS alert with which the server has ended the connection, or "". The text is used
// because, over TCP, crypto/tls reports an alert with an unexported type instead of [crypto/tls.AlertError].
func TLSAlert(err error) string {
	if op, is := errors.AsType[*net.OpError](err); is && op.Op == "remote error" && op.Err != nil {
		return op.Err.Error()
	}
	return ""
}

// A rejection is the error reply with which a server closes a connection that it does not accept.
type rejection string

func (e rejection) Error() string { return string(e) }

// RedisError implements redis.Error, which marks an error as a reply from the server.
func (e rejection) RedisError() {}

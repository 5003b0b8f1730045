package conn

import (
	"reflect"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/dial"
)

// ioTimeout is the minimum read timeout for commands that go through go-redis: the commands that open a connection, and
// the commands of package operator.
const ioTimeout = 5 * time.Second

// Address returns network and address with the client library's defaults.
func Address(opts *redis.Options) (network, addr string) {
	network, addr = opts.Network, opts.Addr
	if addr == "" {
		addr = "localhost:6379"
	}
	if network == "" {
		network = "tcp"
		if strings.HasPrefix(addr, "/") {
			network = "unix"
		}
	}
	return network, addr
}

// Tune returns the options for a client that opens one connection of a node: ctx deadlines bound all I/O, go-redis retries
// nothing, and no connection is opened in advance. It copies only the options that a node honors, so every other feature of
// go-redis stays off, including those that a later version adds.
func Tune(opts *redis.Options) *redis.Options {
	network, addr := Address(opts)
	return guardCallbacks(&redis.Options{
		Network: network, Addr: addr, NodeAddress: opts.NodeAddress, DB: opts.DB,
		Dialer: opts.Dialer, TLSConfig: opts.TLSConfig, Protocol: opts.Protocol, OnConnect: opts.OnConnect,
		Username: opts.Username, Password: opts.Password, AuthEmptyPassword: opts.AuthEmptyPassword,
		CredentialsProvider: opts.CredentialsProvider, CredentialsProviderContext: opts.CredentialsProviderContext,
		StreamingCredentialsProvider: opts.StreamingCredentialsProvider,
		ConnMaxLifetime:              opts.ConnMaxLifetime, ConnMaxIdleTime: opts.ConnMaxIdleTime,
		ClientName: opts.ClientName, IdentitySuffix: opts.IdentitySuffix,
		// CLIENT SETINFO needs a permission that nothing else needs, so send it only if the application has set IdentitySuffix.
		DisableIdentity: opts.DisableIdentity || opts.IdentitySuffix == "" ||
			opts.DisableIndentity, //nolint:staticcheck // go-redis still honors the misspelled option
		OTelRecorder: recorderFor(opts.OTelRecorder, addr),

		DialTimeout:  dial.Timeout(opts),
		ReadTimeout:  min(max(opts.ReadTimeout, ioTimeout), dial.MaxTimeout),
		WriteTimeout: dial.Timeout(opts) + ioTimeout, // includes the dial, which the first write triggers
		PoolTimeout:  ioTimeout,

		ContextTimeoutEnabled:    true,
		MaxRetries:               -1,
		DialerRetries:            1,
		PoolSize:                 1,
		PipelinePoolSize:         -1,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	})
}

// goRedisOptions are the option types of go-redis, which repeat most of their fields without sharing a type.
type goRedisOptions interface {
	redis.Options | redis.FailoverOptions | redis.ClusterOptions
}

// WithOptions returns a copy of base in which every option that from has too, by name and type, has the value of from.
// Reflection spares a list of fields for each pair of types, which would miss the options that go-redis adds.
func WithOptions[Base, From goRedisOptions](base *Base, from *From) *Base {
	result := *base
	source := reflect.ValueOf(from).Elem()
	for field, target := range reflect.ValueOf(&result).Elem().Fields() {
		if value := source.FieldByName(field.Name); field.IsExported() && value.IsValid() && value.Type() == field.Type {
			target.Set(value)
		}
	}
	return &result
}

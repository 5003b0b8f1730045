package redisnode

import (
	"errors"
	"fmt"
	"math"
	"net"
	"reflect"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/dial"
)

// ioTimeout is the minimum read timeout for commands that go through go-redis: the commands that open a connection, and
// the commands of package operator.
const ioTimeout = 5 * time.Second

// validate returns an error that names every invalid value, or nil.
func validate(opts *redis.Options, clk clock.Clock) error {
	var errs []error
	if clk == nil {
		errs = append(errs, errors.New("no clock"))
	}
	if opts == nil {
		return errors.Join(append(errs, errors.New("no options"))...)
	}
	if err := validAddr(opts); err != nil {
		errs = append(errs, err)
	}
	if opts.DB < 0 {
		errs = append(errs, fmt.Errorf("database %d is negative", opts.DB))
	}
	if opts.Protocol > 3 {
		errs = append(errs, fmt.Errorf("protocol %d is neither 2 nor 3", opts.Protocol))
	}
	if opts.PoolSize < 0 || opts.PoolSize > math.MaxInt32 {
		errs = append(errs, fmt.Errorf("pool size %d is not in [0, 2^31)", opts.PoolSize))
	}
	return errors.Join(errs...)
}

// validAddr checks the address. With a custom Dialer, the address need not be host:port.
func validAddr(opts *redis.Options) error {
	network, addr := endpoint(opts)
	if network == "unix" {
		return nil
	}
	if strings.Contains(addr, "@") {
		return errors.New("the address contains an @: put user name and password in the fields Username and Password")
	}
	if opts.Dialer != nil {
		return nil
	}
	if _, port, err := net.SplitHostPort(addr); err != nil {
		return fmt.Errorf("address is not host:port: %w", err)
	} else if port == "" || port == "0" {
		return fmt.Errorf("address %q has no port", addr)
	}
	return nil
}

// endpoint returns network and address with the client library's defaults.
func endpoint(opts *redis.Options) (network, addr string) {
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

func nodeName(opts *redis.Options) string {
	_, name := endpoint(opts)
	if opts.DB != 0 {
		name = fmt.Sprintf("%s/%d", name, opts.DB)
	}
	return name
}

// tune returns a copy of opts with the settings that a Node needs: ctx deadlines bound all I/O, go-redis retries nothing,
// and no connection is opened in advance. Features are turned off explicitly, because opts may come from an existing client
// that has filled in its defaults.
func tune(opts *redis.Options) *redis.Options {
	own := *opts
	own.Network, own.Addr = endpoint(opts)

	own.ContextTimeoutEnabled = true
	own.DialTimeout = dial.Timeout(opts)
	own.ReadTimeout, own.PoolTimeout = min(max(opts.ReadTimeout, ioTimeout), dial.MaxTimeout), ioTimeout
	own.WriteTimeout = own.DialTimeout + ioTimeout // includes the dial, which the first write triggers
	own.MaxRetries = -1
	own.DialerRetries, own.DialerRetryBackoff = 1, nil

	own.PoolSize = 1
	own.MinIdleConns, own.MaxIdleConns, own.MaxActiveConns, own.MaxConcurrentDials = 0, 0, 0, 0
	own.PipelinePoolSize = -1
	own.ReadBufferSize, own.WriteBufferSize = 0, 0
	own.ConnMaxLifetimeJitter, own.ConnMaxLifetimeReapInterval = 0, 0 // the node replaces old connections itself

	own.Limiter, own.AutoPipelineOptions = nil, nil
	own.PushNotificationProcessor = nil // the processor in opts may belong to another client
	own.MaintNotificationsConfig = &maintnotifications.Config{Mode: maintnotifications.ModeDisabled}
	own.ClientSideCacheConfig, own.ClientSideCache = nil, nil
	own.ClientSideCacheRefreshOnInvalidate, own.ClientSideCacheCoalesceMisses = false, false
	own.ClientSideCacheInvalidationBatchWindow = 0

	// CLIENT SETINFO needs a permission that nothing else needs, so send it only if the application has set IdentitySuffix.
	own.DisableIdentity = own.DisableIdentity || own.IdentitySuffix == ""
	return &own
}

// goRedisOptions are the option types of go-redis, which repeat most of their fields without sharing a type.
type goRedisOptions interface {
	redis.Options | redis.FailoverOptions | redis.ClusterOptions
}

// withOptions returns a copy of base in which every option that from has too, by name and type, has the value of from.
// Reflection spares a list of fields for each pair of types, which would miss the options that go-redis adds.
func withOptions[Base, From goRedisOptions](base *Base, from *From) *Base {
	result := *base
	source := reflect.ValueOf(from).Elem()
	for field, target := range reflect.ValueOf(&result).Elem().Fields() {
		if value := source.FieldByName(field.Name); field.IsExported() && value.IsValid() && value.Type() == field.Type {
			target.Set(value)
		}
	}
	return &result
}

package redisnode

import (
	"errors"
	"fmt"
	"math"
	"net"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/conn"
)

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
	network, addr := conn.Address(opts)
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

func nodeName(opts *redis.Options) string {
	_, name := conn.Address(opts)
	if opts.DB != 0 {
		name = fmt.Sprintf("%s/%d", name, opts.DB)
	}
	return name
}

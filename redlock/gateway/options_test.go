package gateway_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/redlock/gateway"
)

func TestNew_RejectsInvalidOptions(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	locker, data := f.locker(), f.dataClient()
	tests := map[string]struct {
		opt  gateway.Option
		rule string
	}{
		"no connection allowed": {gateway.WithMaxConnections(0), "0 connections: allow at least 1"},
		"no wait allowed":       {gateway.WithMaxWait(0), "the maximum wait 0s is under 1ms"},
		"a tiny argument":       {gateway.WithMaxArgument(1), "arguments of 1 bytes: the limit is from 1024"},
		"no logger":             {gateway.WithLogger(nil), "the logger is nil"},
		"nil users":             {gateway.WithUsers(nil), "WithUsers has nil users"}, // accepting nil would silently disable authentication
		"nil TLS config":        {gateway.WithTLS(nil), "WithTLS has a nil config"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			_, err := gateway.New(locker, data, tc.opt)
			var config *gateway.ConfigError
			if !errors.As(err, &config) || !strings.Contains(err.Error(), tc.rule) {
				t.Errorf("New: %v, want a *ConfigError with %q", err, tc.rule)
			}
		})
	}
}

package serve

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/connect"
	"github.com/quorumlock/quorumlock/redlock/gateway"
)

// usersSettle is the number of poll intervals for which the users file must stay unchanged. It is longer than for certificates,
// because the first part of a users file, even an empty part, is a valid file that revokes users.
const usersSettle = 3

// watch loads a set of files, and registers it for reloading.
func (s *server) watch(files *fileSet) error {
	s.files = append(s.files, files)
	return files.open()
}

// usersOption loads the users file, and registers it for reloading. A file without users is an error at startup, where it is
// probably the wrong file. Later it revokes all users.
func (s *server) usersOption() (gateway.Option, error) {
	var first *gateway.Users
	err := s.watch(&fileSet{what: "--users", names: []string{s.cmd.Users}, settle: usersSettle, load: func(texts [][]byte) error {
		users, err := gateway.ParseUsers(bytes.NewReader(texts[0]))
		switch {
		case first != nil && errors.Is(err, gateway.ErrNoUsers):
			s.log.Warn("the users file has no users, so all clients are disconnected, and nobody can log in", "file", s.cmd.Users)
			return s.gateway.SetUsers(new(gateway.Users))
		case err != nil:
			return fmt.Errorf("--users %s: %w", s.cmd.Users, err)
		case first == nil:
			first = users
			return nil
		}
		return s.gateway.SetUsers(users)
	}})
	return gateway.WithUsers(first), err
}

// tlsOption loads the gateway's TLS files, and registers them for reloading.
func (s *server) tlsOption() (gateway.Option, error) {
	cfg, err := s.tlsConfig()
	return gateway.WithTLS(cfg), err
}

// tlsConfig returns the configuration with which the gateway accepts client connections. A reload affects only new connections.
// The certificate and the authorities are reloaded separately, so that a refused certificate cannot keep a removed authority in
// effect.
func (s *server) tlsConfig() (*tls.Config, error) {
	var (
		current     atomic.Pointer[tls.Config]
		pair        *tls.Certificate
		authorities connect.Authorities
	)
	publish := func() {
		cfg := &tls.Config{Certificates: []tls.Certificate{*pair}, MinVersion: tls.VersionTLS12}
		if s.cmd.TLSClientCA != "" {
			cfg.ClientAuth, cfg.ClientCAs = tls.RequireAndVerifyClientCert, authorities.Pool()
		}
		current.Store(cfg)
	}
	err := s.watch(&fileSet{what: "--tls-cert", names: []string{s.cmd.TLSCert, s.cmd.TLSKey}, settle: 1, load: func(texts [][]byte) error {
		next, err := connect.ParseKeyPair(s.cmd.TLSCert, texts[0], texts[1])
		if err != nil {
			return fmt.Errorf("--tls-cert: %w", err)
		}
		if err := connect.CheckRenewal(pair, &next); err != nil {
			return untimelyError{err}
		}
		pair = &next
		publish()
		return nil
	}})
	if err == nil && s.cmd.TLSClientCA != "" {
		err = s.watch(&fileSet{what: "--tls-client-ca", names: []string{s.cmd.TLSClientCA}, settle: 1, load: func(texts [][]byte) error {
			next, err := connect.ParseAuthorities(s.cmd.TLSClientCA, texts[0])
			if err != nil {
				return fmt.Errorf("--tls-client-ca: %w", err)
			}
			if err := authorities.CheckRenewal(next); err != nil {
				return untimelyError{err}
			}
			authorities = next
			publish()
			return nil
		}})
	}
	return &tls.Config{
		MinVersion:         tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return current.Load(), nil },
	}, err
}

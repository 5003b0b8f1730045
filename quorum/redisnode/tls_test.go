package redisnode_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/quorum/redisnode"
)

func TestTLS_VerifiesServerCertificate(t *testing.T) {
	secure := quorumtest.TLSServer(t)
	addr, roots := secure.TLSAddr, secure.Roots
	quorumtest.NoLeaks(t)
	trusting := &redis.Options{Addr: addr, TLSConfig: &tls.Config{RootCAs: roots}}
	tests := map[string]struct {
		opts    *redis.Options
		problem string
	}{
		"authority known":                      {trusting, ""},
		"authority known, of another client":   {initialised(t, trusting), ""},
		"authority unknown":                    {&redis.Options{Addr: addr, TLSConfig: &tls.Config{RootCAs: x509.NewCertPool()}}, "check the certificates"},
		"authority unknown, of another client": {initialised(t, &redis.Options{Addr: addr, TLSConfig: &tls.Config{RootCAs: x509.NewCertPool()}}), "check the certificates"},
		"another server's name":                {&redis.Options{Addr: addr, TLSConfig: &tls.Config{RootCAs: roots, ServerName: "example.com"}}, "example.com"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			node := open(t, tc.opts)
			answer := ask(t, node, patience, withDeadline(acquire("key")))
			if tc.problem != "" {
				wantError(t, answer, "", true, tc.problem)
				return
			}
			wantVerdict(t, answer, quorum.Mine)
			wantVerdict(t, ask(t, node, patience, acquire("key")), quorum.Mine)
		})
	}
}

// With TLS 1.3, the client learns that the server has rejected its certificate only after the client's side of the handshake
// is complete, and sometimes only from a failed write. Which of these happens depends on timing, so the test makes 20
// attempts.
func TestTLS_ExplainsRejectedClientCertificate(t *testing.T) {
	secure := quorumtest.TLSServer(t, redisserver.WithConfig("--tls-auth-clients", "yes"))
	addr, roots := secure.TLSAddr, secure.Roots
	unknown := quorumtest.TLSServer(t).Certificate
	quorumtest.NoLeaks(t)
	tests := map[string]struct {
		certificates []tls.Certificate
		version      uint16
	}{
		"no certificate, TLS 1.2":                      {nil, tls.VersionTLS12},
		"no certificate, TLS 1.3":                      {nil, tls.VersionTLS13},
		"certificate of an unknown authority, TLS 1.2": {[]tls.Certificate{unknown}, tls.VersionTLS12},
		"certificate of an unknown authority, TLS 1.3": {[]tls.Certificate{unknown}, tls.VersionTLS13},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			node := open(t, &redis.Options{Addr: addr, TLSConfig: &tls.Config{
				RootCAs: roots, Certificates: tc.certificates, MinVersion: tc.version, MaxVersion: tc.version,
			}})
			rejections := 0
			for range 20 {
				answer := ask(t, node, patience, acquire("key"))
				if errors.Is(answer.Err, os.ErrDeadlineExceeded) {
					continue // a busy machine may take a second for a handshake
				}
				wantError(t, answer, "", true, "requires a client certificate that it trusts")
				rejections++
			}
			if rejections == 0 {
				t.Error("no handshake has ended in time")
			}
		})
	}
}

func TestTLS_ErrorSuggestsOtherURLSchemeIfOnlyOneSideUsesTLS(t *testing.T) {
	secure := quorumtest.TLSServer(t)
	server, addr, roots := secure.Server, secure.TLSAddr, secure.Roots
	quorumtest.NoLeaks(t)
	tests := map[string]struct {
		opts   *redis.Options
		advice string
	}{
		"without TLS to the TLS port": {&redis.Options{Addr: addr}, "if the server uses TLS, write rediss://"},
		"with TLS to the plain port": {
			&redis.Options{Addr: server.Addr(), TLSConfig: &tls.Config{RootCAs: roots}, DialTimeout: time.Second},
			"if it does not use TLS, write redis://",
		},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			node := open(t, tc.opts)
			wantError(t, ask(t, node, patience, acquire("key")), "", false, tc.advice)
			// This request times out before a new connection can fail, so its error repeats the previous connection's
			// advice.
			wantError(t, ask(t, node, time.Millisecond, acquire("key")), "", false, tc.advice)
		})
	}
}

func TestTLS_RequestDeadlineAppliesDuringHandshake(t *testing.T) {
	secure := quorumtest.TLSServer(t)
	server, addr, roots := secure.Server, secure.TLSAddr, secure.Roots
	quorumtest.NoLeaks(t)
	node := open(t, &redis.Options{Addr: addr, TLSConfig: &tls.Config{RootCAs: roots}})
	testkit.Must(t, server.Pause())
	wantError(t, ask(t, node, 50*time.Millisecond, acquire("key")), "", false, "deadline exceeded")
	testkit.Must(t, server.Resume())
	wantVerdict(t, ask(t, node, patience, acquire("key")), quorum.Mine)
}

// The certificates of the Sentinel and the primary are valid for 127.0.0.1, which is the host in the URL. The Sentinel,
// however, reports the primary's host as localhost. By default, the primary's certificate is verified against the URL's
// host, and is accepted. With tls_verify_node_host=true, it is verified against localhost, and is rejected.
func TestSentinelTLS_VerifiesPrimarysOwnHostNameOnlyWithVerifyNodeHost(t *testing.T) {
	quorumtest.NeedsRedis(t, 6, 2, "host names in Sentinel")
	primary := quorumtest.TLSServer(t)
	_, port, _ := net.SplitHostPort(primary.TLSAddr)
	sentinel := quorumtest.TLSServer(t, redisserver.AsSentinel(
		"sentinel resolve-hostnames yes", "sentinel announce-hostnames yes", "sentinel monitor m localhost "+port+" 2"))
	roots := primary.Roots.Clone()
	certificate, err := x509.ParseCertificate(sentinel.Certificate.Certificate[0])
	testkit.Must(t, err)
	roots.AddCert(certificate)
	url := "rediss+sentinel://" + sentinel.TLSAddr + "?master_name=m&replicas=0&tls_verify_node_host="

	for _, eachHost := range []bool{false, true} {
		endpoint, err := redisnode.ParseEndpoint(url + strconv.FormatBool(eachHost))
		testkit.Must(t, err)
		endpoint.Options.TLSConfig.RootCAs = roots
		node, err := endpoint.NewNode(clock.System())
		testkit.Must(t, err)
		if answer := ask(t, node, patience, withDeadline(acquire("key"))); eachHost {
			wantError(t, answer, "", true, "primary localhost:"+port+" (named by Sentinel "+sentinel.TLSAddr+"): tls: failed to verify")
		} else {
			wantVerdict(t, answer, quorum.Mine)
		}
		testkit.Must(t, node.Close())
	}
	if _, err := redisnode.ParseEndpoint(url + "maybe"); err == nil || !strings.Contains(err.Error(), "neither true nor false") {
		t.Errorf("an invalid value: got the error %v", err)
	}
}

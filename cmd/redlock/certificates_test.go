//go:build unix

package main

import (
	"bytes"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
)

// Every command reaches servers that want a client certificate, and have one of a private authority.
func TestNodesThatWantACertificate(t *testing.T) {
	quorumtest.RedisServer(t) // skips the test if redis-server is not installed
	ca := newAuthority(t)
	cert, key := ca.sign()
	address := onFreePort(t, func(address string) error {
		server, err := redisserver.Start(t.Context(), redisserver.Opened(), redisserver.WithConfig("--tls-port", port(address),
			"--tls-cert-file", cert, "--tls-key-file", key, "--tls-ca-cert-file", ca.file, "--tls-auth-clients", "yes"))
		switch {
		case err == nil:
			t.Cleanup(func() { _ = server.Close() })
		case strings.Contains(err.Error(), "Bad directive"):
			t.Skipf("this redis-server was built without TLS: %v", err)
		case strings.Contains(err.Error(), errPortTaken.Error()):
			return errPortTaken
		}
		return err
	})
	ownCert, ownKey := ca.sign()
	environ := []string{"REDLOCK_NODES=rediss://" + address, "REDLOCK_NODES_CA=" + ca.file}
	flags := []string{"--nodes-cert", ownCert, "--nodes-key", ownKey}
	for name, args := range map[string][]string{
		"run": {"run", "--ttl", "20s", "job", "--", "true"}, "status": {"status", "job"}, "release": {"release", "--force", "job"},
		"doctor": {"doctor", "--for", "100ms"}, "bootstrap": {"bootstrap"}, "bench": {"bench", "--for", "1s", "--ttl", "20s", "--callers", "1", "--clients", "0"},
	} {
		t.Run(name, func(t *testing.T) {
			start(t, environ, append(args[:1:1], append(flags, args[1:]...)...)...).ends(0)
			if stdout, stderr, code := start(t, environ, args...).end(); code == 0 ||
				!strings.Contains(stdout+stderr, "wants a client certificate that it trusts: name its files with --nodes-cert") {
				t.Errorf("without a certificate, exit code %d\n%s%s", code, stdout, stderr)
			}
		})
	}
	t.Run("from a pipe", func(t *testing.T) { // which can be read only once
		p := start(t, environ, append([]string{"status", "--nodes-ca", "/dev/stdin", "job"}, flags...)...)
		_, err := p.stdin.Write(must(os.ReadFile(ca.file)))
		check(t, err)
		p.ends(0)
	})
	t.Run("serve", func(t *testing.T) {
		g := serve(t, append(environ, "REDLOCK_DATA=rediss://"+address, "REDLOCK_NODES_CERT="+ownCert, "REDLOCK_NODES_KEY="+ownKey))
		c := g.client(t, redis.Options{})
		wantSays(t, c, "LOCK.ACQUIRE job one 20000", "1")
		wantSays(t, c, "CACHE.SET user:1 value 20000", "OK")
	})
}

// Whoever is left out of a file of authorities would be shut out, and a certificate without those between it and the root
// is not trusted.
func TestADamagedCertificateIsNotLeftOut(t *testing.T) {
	good, other := string(must(os.ReadFile(newAuthority(t).file))), string(must(os.ReadFile(newAuthority(t).file)))
	cert, key := newAuthority(t).sign()
	first, _ := pem.Decode([]byte(other))
	tests := map[string]struct {
		other string
		fault string // "" if the file is accepted
	}{
		"another one":                       {other, ""},
		"a comment that mentions it":        {"# -----BEGIN CERTIFICATE-----\n" + other, ""},
		"a private key":                     {other + string(must(os.ReadFile(key))), ""},
		"one whose text is damaged":         {strings.Replace(other, "\nMII", "\n?II", 1), "damaged"},
		"one whose content is damaged":      {string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: first.Bytes[:99]})), "x509"},
		"one that is cut off":               {other[:len(other)/2], "damaged"},
		"one that is cut off, then another": {other[:len(other)/2] + "\n" + good, "damaged"},
		"one whose first line is damaged":   {other[1:], "damaged"},
		"one whose last line is damaged":    {strings.Replace(other, "-----END", "----END", 1), "damaged"},
		"one that is indented":              {"  " + strings.ReplaceAll(other, "\n", "\n  "), "damaged"},
		"one in a form of openssl":          {strings.ReplaceAll(other, "CERTIFICATE", "TRUSTED CERTIFICATE"), "TRUSTED CERTIFICATE"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			_, err1 := readAuthorities(writeFile(t, "authorities", good+tc.other))
			_, err2 := readKeyPair(writeFile(t, "chain", string(must(os.ReadFile(cert)))+tc.other), key)
			for _, err := range []error{err1, err2} {
				if tc.fault == "" && err != nil ||
					tc.fault != "" && (err == nil || !strings.Contains(err.Error(), "a block that cannot be read, in line ") || !strings.Contains(err.Error(), tc.fault)) {
					t.Errorf("got %v, want %q", err, tc.fault)
				}
			}
		})
	}
}

// Editors on Windows save certificates with a byte-order mark or in UTF-16.
func TestCertificatesFromWindows(t *testing.T) {
	ca := newAuthority(t)
	cert, key := ca.sign()
	for name, encode := range map[string]func(string) string{
		"with a mark": func(text string) string { return "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n") },
		"in UTF-16":   func(text string) string { return "\xff\xfe" + asUTF16(text) },
	} {
		saved := func(file string) string { return writeFile(t, "saved", encode(string(must(os.ReadFile(file))))) }
		_, err1 := readKeyPair(saved(cert), saved(key))
		_, err2 := readAuthorities(saved(ca.file))
		if err := errors.Join(err1, err2); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A program that runs for long presents the certificate that is in the files now, and none to servers that trust others.
func TestTheCertificateForNodesIsFollowed(t *testing.T) {
	ca := newAuthority(t)
	cert, key := ca.sign()
	newCert, newKey := ca.sign()
	cfg := new(tls.Config)
	check(t, (nodesTLS{Cert: cert, Key: key}).addTo(cfg))
	presents := func(asked tls.CertificateRequestInfo, file string) bool {
		t.Helper()
		asked.Version, asked.SignatureSchemes = tls.VersionTLS13, []tls.SignatureScheme{tls.ECDSAWithP256AndSHA256}
		got := must(cfg.GetClientCertificate(&asked)).Certificate
		if file == "" {
			return len(got) == 0
		}
		block, _ := pem.Decode(must(os.ReadFile(file)))
		return len(got) == 1 && bytes.Equal(got[0], block.Bytes)
	}
	old := writeFile(t, "old", string(must(os.ReadFile(cert))))
	if !presents(tls.CertificateRequestInfo{}, old) {
		t.Error("at first, it presents another certificate")
	}
	for _, step := range []struct{ from, to, want string }{{newCert, cert, old}, {newKey, key, newCert}} {
		check(t, os.WriteFile(step.to, must(os.ReadFile(step.from)), 0o600))
		if !presents(tls.CertificateRequestInfo{}, step.want) {
			t.Errorf("after a change of %s, it does not present %s", step.to, step.want)
		}
	}
	if !presents(tls.CertificateRequestInfo{AcceptableCAs: [][]byte{[]byte("another")}}, "") {
		t.Error("it presents its certificate to a server that trusts another authority")
	}
}

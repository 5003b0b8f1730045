package quorumtest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/internal/testenv"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/redisserver"
)

// A SecureServer is a Redis server that listens with TLS, in addition to its plain port.
type SecureServer struct {
	*redisserver.Server
	// TLSAddr is the address of the TLS port.
	TLSAddr string
	// Certificate is the server's self-signed certificate for 127.0.0.1. The server also accepts it from clients.
	// CertificateFile and KeyFile hold it in PEM format, and Roots trusts it.
	Certificate              tls.Certificate
	CertificateFile, KeyFile string
	Roots                    *x509.CertPool
}

// TLSServer starts a [SecureServer] that lives as long as the test. It requires no client certificates unless opts set
// tls-auth-clients. The test is skipped if redis-server was built without TLS.
func TLSServer(t testing.TB, opts ...redisserver.Option) *SecureServer {
	t.Helper()
	s := new(SecureServer)
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s.TLSAddr = listener.Addr().String()
	if err := errors.Join(s.makeCertificate(t.TempDir()), listener.Close()); err != nil {
		t.Fatal(err)
	}
	_, port, _ := strings.Cut(s.TLSAddr, ":")
	config := redisserver.WithConfig("--tls-port", port, "--tls-auth-clients", "no",
		"--tls-cert-file", s.CertificateFile, "--tls-key-file", s.KeyFile, "--tls-ca-cert-file", s.CertificateFile)
	if s.Server, err = redisserver.Start(t.Context(), append([]redisserver.Option{config}, opts...)...); err != nil {
		if strings.Contains(err.Error(), "Bad directive") {
			testenv.Skipf(t, "this redis-server was built without TLS\n%v", err)
		}
		giveUp(t, err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Errorf("closing server %s: %v", s.Addr(), err)
		}
	})
	return s
}

// makeCertificate creates the certificate, and writes its files to dir.
func (s *SecureServer) makeCertificate(dir string) error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true,
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	certificate, certificateErr := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	private, privateErr := x509.MarshalPKCS8PrivateKey(key)
	certificatePEM := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})
	s.Certificate, s.Roots = tls.Certificate{Certificate: [][]byte{certificate}, PrivateKey: key}, x509.NewCertPool()
	s.Roots.AppendCertsFromPEM(certificatePEM)
	s.CertificateFile, s.KeyFile = filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	return errors.Join(certificateErr, privateErr, os.WriteFile(s.CertificateFile, certificatePEM, 0o600),
		os.WriteFile(s.KeyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), 0o600))
}

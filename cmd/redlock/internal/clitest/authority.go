package clitest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"testing"
	"time"
)

// An Authority signs certificates for clients and for a server at 127.0.0.1.
type Authority struct {
	*testing.T
	key  *ecdsa.PrivateKey
	cert *x509.Certificate
	// File is the path of the authority's own certificate.
	File string
}

// NewAuthority returns a certificate authority whose files are removed after the test.
func NewAuthority(t *testing.T) *Authority {
	t.Helper()
	a := &Authority{T: t, key: Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "authority"}, NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	der := Must(x509.CreateCertificate(rand.Reader, template, template, &a.key.PublicKey, a.key))
	a.cert = Must(x509.ParseCertificate(der))
	a.File = WriteFile(t, "ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})))
	return a
}

// Sign returns the files of a certificate and its key.
func (a *Authority) Sign() (cert, key string) {
	return a.SignFor(time.Time{}, time.Now().Add(time.Hour))
}

// SignFor is like Sign, for a certificate that is valid in the given period.
func (a *Authority) SignFor(from, until time.Time) (cert, key string) {
	private := Must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := &x509.Certificate{
		SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: "somebody"}, NotBefore: from, NotAfter: until, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	der := Must(x509.CreateCertificate(rand.Reader, template, a.cert, &private.PublicKey, a.key))
	cert = WriteFile(a.T, "cert.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})))
	key = WriteFile(a.T, "key.pem", string(pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: Must(x509.MarshalECPrivateKey(private))})))
	return cert, key
}

// Trust returns a client's configuration that trusts the authority, with a client certificate if files are given.
func (a *Authority) Trust(files ...string) *tls.Config {
	cfg := &tls.Config{RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS12}
	cfg.RootCAs.AddCert(a.cert)
	if len(files) == 2 {
		cfg.Certificates = []tls.Certificate{Must(tls.LoadX509KeyPair(files[0], files[1]))}
	}
	return cfg
}

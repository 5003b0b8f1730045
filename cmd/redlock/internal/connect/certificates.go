package connect

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/quorumlock/quorumlock/quorum/redisnode"
	"github.com/quorumlock/quorumlock/redlock/gateway"
	"github.com/quorumlock/quorumlock/redlock/safetext"
)

// NodesTLS holds the flags for rediss:// servers that require a client certificate or use a private certificate authority.
type NodesTLS struct {
	Cert string `name:"nodes-cert" env:"REDLOCK_NODES_CERT" placeholder:"FILE" group:"Connection" help:"Client certificate for rediss:// servers."`
	Key  string `name:"nodes-key" env:"REDLOCK_NODES_KEY" placeholder:"FILE" group:"Connection" help:"Private key for --nodes-cert."`
	CA   string `name:"nodes-ca" env:"REDLOCK_NODES_CA" placeholder:"FILE" group:"Connection" help:"Certificate authorities for rediss:// servers, instead of the system's."`
}

// Check returns an error if the flags contradict each other or have no effect on nodes with these URLs.
func (t NodesTLS) Check(urls ...string) error {
	switch {
	case (t.Cert == "") != (t.Key == ""):
		return errors.New("--nodes-cert and --nodes-key must be used together")
	case t != (NodesTLS{}) && !slices.ContainsFunc(urls, UsesTLS):
		return errors.New("--nodes-cert and --nodes-ca need TLS: use rediss:// URLs for the nodes")
	}
	return nil
}

// UsesTLS reports whether the scheme of url asks for TLS. An invalid URL counts as one that does, so that its own error is the
// only one. The empty value of a flag that is not set does not.
func UsesTLS(url string) bool {
	if url == "" {
		return false
	}
	d, err := redisnode.ParseDeployment(url)
	return err != nil || d.Options.TLSConfig != nil
}

// addTo adds the client certificate and the certificate authorities to cfg. It does nothing if cfg is nil, as it is for a
// node without TLS.
func (t NodesTLS) addTo(cfg *tls.Config) (err error) {
	if cfg != nil && t.Cert != "" {
		if cfg.GetClientCertificate, err = reloadingKeyPair(t.Cert, t.Key); err != nil {
			return fmt.Errorf("--nodes-cert: %w", err)
		}
	}
	if cfg != nil && t.CA != "" {
		if cfg.RootCAs, err = ReadAuthorities(t.CA); err != nil {
			return fmt.Errorf("--nodes-ca: %w", err)
		}
	}
	return nil
}

// reloadingKeyPair returns a GetClientCertificate callback that rereads the files for each connection, so that a renewed
// certificate is used without a restart. While the files are invalid, for example halfway through being replaced, the
// callback returns the last valid certificate. It does the same if [CheckRenewal] refuses the new one.
func reloadingKeyPair(certFile, keyFile string) (func(*tls.CertificateRequestInfo) (*tls.Certificate, error), error) {
	first, err := ReadKeyPair(certFile, keyFile)
	if err != nil {
		return nil, err
	}
	var last atomic.Pointer[tls.Certificate]
	last.Store(&first)
	return func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		if areRegularFiles(certFile, keyFile) {
			if pair, err := ReadKeyPair(certFile, keyFile); err == nil && CheckRenewal(last.Load(), &pair) == nil {
				last.Store(&pair)
			}
		}
		if pair := last.Load(); request.SupportsCertificate(pair) == nil {
			return pair, nil
		}
		// The server does not accept this certificate. Send none, since the server may not require one.
		return new(tls.Certificate), nil
	}, nil
}

// areRegularFiles reports whether all names are regular files. A pipe, in contrast, can be read only once.
func areRegularFiles(names ...string) bool {
	return !slices.ContainsFunc(names, func(name string) bool {
		info, err := os.Stat(name)
		return err != nil || !info.Mode().IsRegular()
	})
}

// ReadKeyPair reads a certificate, any intermediate certificates that follow it, and its private key.
func ReadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := safetext.ReadFile(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := safetext.ReadFile(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	return ParseKeyPair(certFile, cert, key)
}

// ParseKeyPair is like [ReadKeyPair], for the content of the two files.
func ParseKeyPair(certFile string, cert, key []byte) (tls.Certificate, error) {
	if _, err := parseCertificates(gateway.PlainText(cert)); err != nil {
		return tls.Certificate{}, fmt.Errorf("%s %w", certFile, err)
	}
	return tls.X509KeyPair(gateway.PlainText(cert), gateway.PlainText(key))
}

// ReadAuthorities reads a PEM file of certificate authorities into a pool.
func ReadAuthorities(file string) (*x509.CertPool, error) {
	text, err := safetext.ReadFile(file)
	if err != nil {
		return nil, err
	}
	all, err := ParseAuthorities(file, text)
	return all.Pool(), err
}

// Authorities are the certificates of trusted certificate authorities.
type Authorities []*x509.Certificate

// ParseAuthorities parses the content of a PEM file of certificate authorities.
func ParseAuthorities(file string, text []byte) (Authorities, error) {
	all, err := parseCertificates(gateway.PlainText(text))
	if err != nil {
		return nil, fmt.Errorf("%s %w", file, err)
	}
	return all, nil
}

// Pool returns the authorities in the form that package tls needs.
func (a Authorities) Pool() *x509.CertPool {
	pool := x509.NewCertPool()
	for _, certificate := range a {
		pool.AddCert(certificate)
	}
	return pool
}

// pemMark matches the BEGIN and END lines of a PEM block, including those of malformed blocks that package pem skips.
var pemMark = regexp.MustCompile(`(?m)^[ \t]*-{5}(BEGIN|END) `)

// parseCertificates parses all certificates of a PEM file. It fails if there is none, or if any block is damaged. The
// standard library would silently skip a damaged certificate, and so lock out every peer that depends on it.
func parseCertificates(text []byte) (all []*x509.Certificate, err error) {
	for left := text; ; {
		block, rest := pem.Decode(left)
		marks := pemMark.FindAllIndex(left[:len(left)-len(rest)], -1)
		if block == nil {
			marks = pemMark.FindAllIndex(left, -1)
		}
		switch {
		case block == nil && len(marks) == 0 && len(all) == 0:
			return nil, errors.New("contains no certificate")
		case block == nil && len(marks) == 0:
			return all, nil
		case block == nil || len(marks) != 2:
			err = errors.New("it is damaged")
		case block.Type != "CERTIFICATE" && strings.HasSuffix(block.Type, " CERTIFICATE"):
			err = fmt.Errorf("it is a %s: convert it with openssl x509", block.Type)
		case block.Type == "CERTIFICATE":
			var certificate *x509.Certificate
			certificate, err = x509.ParseCertificate(block.Bytes)
			all = append(all, certificate)
		}
		if err != nil {
			line := 1 + bytes.Count(text[:len(text)-len(left)+marks[0][0]], []byte("\n"))
			return nil, fmt.Errorf("contains an invalid PEM block in line %d: %w", line, err)
		}
		left = rest
	}
}

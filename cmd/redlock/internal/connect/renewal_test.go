//go:build unix

package connect

import (
	"crypto/tls"
	"os"
	"testing"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

func TestNodesTLS_KeepsValidClientCertificate(t *testing.T) {
	ca := clitest.NewAuthority(t)
	cert, key := ca.Sign()
	cfg := new(tls.Config)
	testkit.Must(t, (NodesTLS{Cert: cert, Key: key}).addTo(cfg))
	expiredCert, expiredKey := ca.SignFor(time.Time{}, time.Now().Add(-time.Hour))
	testkit.Must(t, os.Rename(expiredCert, cert))
	testkit.Must(t, os.Rename(expiredKey, key))
	asked := &tls.CertificateRequestInfo{Version: tls.VersionTLS13, SignatureSchemes: []tls.SignatureScheme{tls.ECDSAWithP256AndSHA256}}
	if until := clitest.Must(cfg.GetClientCertificate(asked)).Leaf.NotAfter; until.Before(time.Now()) {
		t.Errorf("the client presents a certificate that expired at %v", until)
	}
}

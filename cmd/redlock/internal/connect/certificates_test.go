//go:build unix

package connect

import (
	"bytes"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// A damaged PEM block must be an error instead of being skipped. Skipping a CA would lock out its clients, and skipping an
// intermediate certificate would break the chain.
func TestReadCertificates_RejectsDamagedPEMBlock(t *testing.T) {
	good, other := string(clitest.Must(os.ReadFile(clitest.NewAuthority(t).File))), string(clitest.Must(os.ReadFile(clitest.NewAuthority(t).File)))
	cert, key := clitest.NewAuthority(t).Sign()
	first, _ := pem.Decode([]byte(other))
	tests := map[string]struct {
		other string
		fault string // "" if the file is accepted
	}{
		"a second valid certificate":         {other, ""},
		"a comment with a PEM header":        {"# -----BEGIN CERTIFICATE-----\n" + other, ""},
		"a private key":                      {other + string(clitest.Must(os.ReadFile(key))), ""},
		"invalid base64":                     {strings.Replace(other, "\nMII", "\n?II", 1), "damaged"},
		"invalid DER":                        {string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: first.Bytes[:99]})), "x509"},
		"truncated":                          {other[:len(other)/2], "damaged"},
		"truncated, followed by a valid one": {other[:len(other)/2] + "\n" + good, "damaged"},
		"damaged BEGIN line":                 {other[1:], "damaged"},
		"damaged END line":                   {strings.Replace(other, "-----END", "----END", 1), "damaged"},
		"indented":                           {"  " + strings.ReplaceAll(other, "\n", "\n  "), "damaged"},
		"OpenSSL's TRUSTED CERTIFICATE":      {strings.ReplaceAll(other, "CERTIFICATE", "TRUSTED CERTIFICATE"), "TRUSTED CERTIFICATE"},
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			_, err1 := ReadAuthorities(clitest.WriteFile(t, "authorities", good+tc.other))
			_, err2 := ReadKeyPair(clitest.WriteFile(t, "chain", string(clitest.Must(os.ReadFile(cert)))+tc.other), key)
			for _, err := range []error{err1, err2} {
				if tc.fault == "" && err != nil ||
					tc.fault != "" && (err == nil || !strings.Contains(err.Error(), "an invalid PEM block in line ") || !strings.Contains(err.Error(), tc.fault)) {
					t.Errorf("got %v, want %q", err, tc.fault)
				}
			}
		})
	}
}

// Editors on Windows save certificates with a byte-order mark or in UTF-16.
func TestReadCertificates_AcceptsWindowsEncodings(t *testing.T) {
	ca := clitest.NewAuthority(t)
	cert, key := ca.Sign()
	for name, encode := range map[string]func(string) string{
		"with a BOM": func(text string) string { return "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n") },
		"in UTF-16":  func(text string) string { return "\xff\xfe" + clitest.AsUTF16(text) },
	} {
		saved := func(file string) string {
			return clitest.WriteFile(t, "saved", encode(string(clitest.Must(os.ReadFile(file)))))
		}
		_, err1 := ReadKeyPair(saved(cert), saved(key))
		_, err2 := ReadAuthorities(saved(ca.File))
		if err := errors.Join(err1, err2); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A long-running process picks up a client certificate that was replaced on disk. It keeps presenting the old certificate
// until the key file has been replaced too. If a server accepts only certificates of other CAs, the process presents none.
func TestNodesTLS_ReloadsClientCertificate(t *testing.T) {
	ca := clitest.NewAuthority(t)
	cert, key := ca.Sign()
	newCert, newKey := ca.Sign()
	cfg := new(tls.Config)
	testkit.Must(t, (NodesTLS{Cert: cert, Key: key}).addTo(cfg))
	presents := func(asked tls.CertificateRequestInfo, file string) bool {
		t.Helper()
		asked.Version, asked.SignatureSchemes = tls.VersionTLS13, []tls.SignatureScheme{tls.ECDSAWithP256AndSHA256}
		got := clitest.Must(cfg.GetClientCertificate(&asked)).Certificate
		if file == "" {
			return len(got) == 0
		}
		block, _ := pem.Decode(clitest.Must(os.ReadFile(file)))
		return len(got) == 1 && bytes.Equal(got[0], block.Bytes)
	}
	old := clitest.WriteFile(t, "old", string(clitest.Must(os.ReadFile(cert))))
	if !presents(tls.CertificateRequestInfo{}, old) {
		t.Error("the client does not present the initial certificate")
	}
	for _, step := range []struct{ from, to, want string }{{newCert, cert, old}, {newKey, key, newCert}} {
		testkit.Must(t, os.WriteFile(step.to, clitest.Must(os.ReadFile(step.from)), 0o600))
		if !presents(tls.CertificateRequestInfo{}, step.want) {
			t.Errorf("after %s changed, the client does not present %s", step.to, step.want)
		}
	}
	if !presents(tls.CertificateRequestInfo{AcceptableCAs: [][]byte{[]byte("another")}}, "") {
		t.Error("the client presents its certificate to a server that accepts only another CA")
	}
}

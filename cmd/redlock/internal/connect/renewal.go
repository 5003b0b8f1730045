package connect

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"time"
)

// CheckRenewal returns an error if next must not replace current, because a certificate in next has expired or is not valid yet,
// while current still works. The result can change with time. current is nil at startup.
//
// The certificate is compared first, and then the whole chain. Some chains contain an expired certificate that peers do not need.
func CheckRenewal(current, next *tls.Certificate) error {
	switch {
	case current == nil:
	case checkChain(current.Certificate) == nil:
		return checkChain(next.Certificate)
	case checkChain(current.Certificate[:1]) == nil:
		return checkChain(next.Certificate[:1])
	}
	return nil
}

// CheckRenewal returns an error if next must not replace a, because none of its authorities is valid now, while one in a is. next
// must not be empty.
func (a Authorities) CheckRenewal(next Authorities) error {
	valid := func(c *x509.Certificate) bool { return checkDates(c) == nil }
	if !slices.ContainsFunc(a, valid) || slices.ContainsFunc(next, valid) {
		return nil
	}
	return checkDates(next[0])
}

// checkChain returns an error if one of the DER-encoded certificates is not valid now.
func checkChain(chain [][]byte) error {
	for _, encoded := range chain {
		certificate, err := x509.ParseCertificate(encoded)
		if err != nil {
			return err
		}
		if err := checkDates(certificate); err != nil {
			return err
		}
	}
	return nil
}

func checkDates(c *x509.Certificate) error {
	switch now := time.Now(); {
	case now.After(c.NotAfter):
		return fmt.Errorf("the certificate of %q expired at %s", c.Subject, c.NotAfter.Format(time.RFC3339))
	case now.Before(c.NotBefore):
		return fmt.Errorf("the certificate of %q is not valid before %s", c.Subject, c.NotBefore.Format(time.RFC3339))
	}
	return nil
}

package redisserver

import (
	"net/netip"
	"os/exec"
	"testing"
)

func TestAKilledServerKeepsItsPort(t *testing.T) {
	if _, err := exec.LookPath("redis-server"); err != nil {
		t.Skip(ErrNoBinary)
	}
	s, err := Start(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if err := s.Kill(); err != nil {
		t.Fatal(err)
	}
	if reservation, err := reserve(int(netip.MustParseAddrPort(s.Addr()).Port())); err == nil {
		t.Errorf("another server can reserve %s", s.Addr())
		_ = reservation.Close()
	}
}

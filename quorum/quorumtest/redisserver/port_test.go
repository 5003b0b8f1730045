package redisserver

import (
	"net/netip"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

func TestKill_KeepsPortReserved(t *testing.T) {
	testkit.NeedProgram(t, "redis-server")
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

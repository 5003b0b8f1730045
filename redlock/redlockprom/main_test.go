package redlockprom_test

import (
	"os"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

func TestMain(m *testing.M) { os.Exit(quorumtest.LeakFree(m)) }

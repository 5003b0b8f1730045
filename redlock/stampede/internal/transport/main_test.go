package transport

import (
	"os"
	"testing"

	"github.com/redis/go-redis/v9/logging"

	"github.com/quorumlock/quorumlock/quorum/quorumtest"
)

func TestMain(m *testing.M) {
	logging.Disable() // tests make servers fail
	os.Exit(quorumtest.LeakFree(m))
}

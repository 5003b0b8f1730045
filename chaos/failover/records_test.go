package failover

import (
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/chaos/trialreport"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// recordsPath names the file from which "make publish" generates the published tables. It is empty if there is none.
var recordsPath = os.Getenv("REDLOCK_TRIALS")

// setup is read before the first test, because the checkout may change during a run.
var setup = readSetup()

func readSetup() trialreport.Setup {
	output := func(command string, args ...string) string {
		out, _ := exec.Command(command, args...).Output() // a fact that cannot be read stays empty
		return strings.TrimSpace(string(out))
	}
	return trialreport.Setup{
		Commit: output("git", "describe", "--always", "--dirty", "--exclude", "*"),
		Server: regexp.MustCompile(`^(\S+) .*?v=(\S+).*`).ReplaceAllString(output("redis-server", "--version"), "$1 $2"),
		Cores:  runtime.NumCPU(),
	}
}

// saveRecords stores the results of a full run for publishing. passed says whether their scenario has passed.
func saveRecords(t *testing.T, passed bool, records ...trialreport.Record) {
	t.Helper()
	if recordsPath == "" || !fullForm() {
		return
	}
	for i := range records {
		records[i].Setup, records[i].Failed = setup, !passed
	}
	testkit.Must(t, trialreport.Append(recordsPath, records...))
}

package run

import (
	"fmt"
	"time"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
)

// startAllowance is how long connecting and acquiring may take in addition to --outage-wait, however short --min-hold is. A node that
// is down delays the connection by a second.
const startAllowance = 2 * time.Second

// checkLateness returns an error if a run that has got its lock so long after its start must not start the command. Another machine
// may have run the job and finished its --min-hold while this process was frozen. With --wait, a late start is intended.
func (c Command) checkLateness(late time.Duration) error {
	if c.MinHold == 0 || c.Wait > 0 || late <= c.MinHold || late-startAllowance <= c.OutageWait {
		return nil
	}
	text := fmt.Sprintf("getting %q took %v, which is longer than --min-hold, so another machine may have run the job: "+
		"this process was paused, or the nodes were slow", c.Name, late.Round(100*time.Millisecond))
	return cli.ExitWith(c.ExitUnavailable, &notAcquiredError{reason: reasonUnavailable, text: text})
}

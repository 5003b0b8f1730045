package nodeclock

import "fmt"

// Remembered returns the number of samples that the clock keeps because they shorten promises.
func Remembered(c *Clock) int { return len(c.lows) }

// Check returns an error if the clock's invariant is broken.
func Check(c *Clock) error {
	for i := 1; i < len(c.lows); i++ {
		before, l := c.lows[i-1], c.lows[i]
		if int32(l.number-before.number) <= 0 || l.phase <= before.phase || l.until < before.until {
			return fmt.Errorf("the samples that are remembered do not rise: %+v", c.lows)
		}
	}
	return nil
}

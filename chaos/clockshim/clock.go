package clockshim

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// A Clock is the wall clock of the processes that preload the library and read its file.
//
// Use [NewClock], and close the Clock after use. Its methods may be called from several goroutines, but only one Clock
// may write to a file.
type Clock struct {
	file *os.File

	mu   sync.Mutex
	turn byte
	now  setting
}

// A setting defines the clock from some time on: it showed fake at the true time real, and gains rate nanoseconds in
// each nanosecond after that.
type setting struct {
	real, fake time.Time
	rate       float64
}

// The file has two settings from byte 8 on, and byte 0, whose lowest bit selects the current one. A setting consists of
// two times in nanoseconds since 1970 and a float64, little endian. A change is written to the setting that is not
// current before byte 0 changes. So a reader never sees an incomplete setting and never waits, even if the writer dies.
const (
	firstSetting = 8
	settingSize  = 24
	fileSize     = firstSetting + 2*settingSize
)

// NewClock creates or overwrites the file at path, with a clock that shows the true time. The caller removes the file.
func NewClock(path string) (*Clock, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, fmt.Errorf("clockshim: %w", err)
	}
	// Servers in containers read it as other users.
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return nil, fmt.Errorf("clockshim: %w", err)
	}
	c := &Clock{file: file}
	if err := errors.Join(file.Truncate(fileSize), c.Set(0, 0)); err != nil {
		_ = file.Close() // the first error matters
		return nil, fmt.Errorf("clockshim: %w", err)
	}
	return c, nil
}

// Path returns the absolute path of the file.
func (c *Clock) Path() string { return c.file.Name() }

// Set makes the clock show the true time plus offset, and from now on gain rate seconds per second: 0.02 gains 20 ms a
// second, and -0.02 loses as much. A change of offset is a step. rate must be above -1, because the clock must not stop
// or run backwards.
func (c *Clock) Set(offset time.Duration, rate float64) error {
	if !(rate > -1) || math.IsInf(rate, 0) {
		return fmt.Errorf("clockshim: rate %v: must be a number above -1", rate)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	real := time.Now()
	return c.write(setting{real: real, fake: real.Add(offset), rate: rate})
}

// Step moves the clock forward by the given time, or back if it is negative. The rate does not change.
func (c *Clock) Step(by time.Duration) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	real := time.Now()
	return c.write(setting{real: real, fake: c.now.at(real).Add(by), rate: c.now.rate})
}

// Offset returns how far the clock is ahead of the true time now.
func (c *Clock) Offset() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	real := time.Now()
	return c.now.at(real).Sub(real)
}

// Close closes the file. Processes that read it keep the clock as it is.
func (c *Clock) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.file.Close()
}

// write makes s the current setting. The caller holds mu.
func (c *Clock) write(s setting) error {
	c.now = s
	turn := c.turn + 1
	bytes := binary.LittleEndian.AppendUint64(nil, uint64(s.real.UnixNano()))
	bytes = binary.LittleEndian.AppendUint64(bytes, uint64(s.fake.UnixNano()))
	bytes = binary.LittleEndian.AppendUint64(bytes, math.Float64bits(s.rate))
	if _, err := c.file.WriteAt(bytes, firstSetting+settingSize*int64(turn&1)); err != nil {
		return fmt.Errorf("clockshim: %w", err)
	}
	if _, err := c.file.WriteAt([]byte{turn}, 0); err != nil {
		return fmt.Errorf("clockshim: %w", err)
	}
	c.turn = turn
	return nil
}

// at returns the clock's time at the true time real.
func (s setting) at(real time.Time) time.Time {
	passed := real.Sub(s.real)
	return s.fake.Add(passed + time.Duration(float64(passed)*s.rate))
}

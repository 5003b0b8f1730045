package spec_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/redlock/stampede"
)

var errSource = errors.New("the source fails")

// A source is a database. Set its fields before the first load.
type source struct {
	takes time.Duration
	err   error
	// partial makes the source return an error together with a value. In a batch, that error is ErrNotFound.
	partial bool
	// value returns the value that a load reads when it begins. By default that is "new".
	value func() string
	// began is called for each key when its load has begun, and may be nil.
	began func(key string)

	mu sync.Mutex
	// loads counts keys. running, most and canceled count queries.
	loads, running, most, canceled int
}

func (s *source) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.loads
}

// queries returns how many queries have run at once, and how many were canceled. No caller waits for a canceled query.
func (s *source) queries() (most, canceled int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.most, s.canceled
}

// query reads the value of some keys.
func (s *source) query(ctx context.Context, keys ...string) (string, error) {
	s.mu.Lock()
	s.loads += len(keys)
	s.running++
	s.most = max(s.most, s.running)
	s.mu.Unlock()
	value := "new"
	if s.value != nil {
		value = s.value()
	}
	for _, key := range keys {
		if s.began != nil {
			s.began(key)
		}
	}
	err := clock.Sleep(ctx, s.takes)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running--
	if err != nil {
		s.canceled++
	}
	return value, cmp.Or(err, s.err)
}

func (s *source) load(ctx context.Context, l *stampede.Load) (string, error) {
	value, err := s.query(ctx, l.Key)
	if s.partial {
		err = errSource
	}
	return value, err
}

func (s *source) loadMany(ctx context.Context, loads []*stampede.Load) (map[string]string, error) {
	keys, values := make([]string, len(loads)), make(map[string]string)
	for i, l := range loads {
		keys[i] = l.Key
	}
	value, err := s.query(ctx, keys...)
	for _, key := range keys {
		values[key] = value
	}
	if s.partial {
		delete(values, keys[0])
		err = fmt.Errorf("%q: %w", keys[0], stampede.ErrNotFound)
	}
	return values, err
}

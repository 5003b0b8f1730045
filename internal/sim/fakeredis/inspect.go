package fakeredis

import "time"

// Held is a key on the server.
type Held struct {
	Key, Value string
	// Remaining is the remaining TTL. It is negative if the key has none.
	Remaining time.Duration
}

// Keys returns the current keys, sorted. It works regardless of faults.
func (s *Server) Keys() []Held {
	s.mu.Lock()
	defer s.mu.Unlock()
	var list []Held
	for _, key := range s.store.keys(s.millis()) {
		e := s.store[key]
		list = append(list, Held{Key: key, Value: e.text(), Remaining: s.remaining(e)})
	}
	return list
}

func (s *Server) remaining(e entry) time.Duration {
	if e.until == forever {
		return -1
	}
	return max(time.Duration(e.until)*time.Millisecond-s.now(), 0)
}

// Put stores a key without a client, as an operator or another program might. The key has no TTL if ttl
// is zero or less.
func (s *Server) Put(key, value string, ttl time.Duration) {
	until := int64(forever)
	if ttl > 0 {
		until = (s.Time() + ttl).Milliseconds()
	}
	s.putDirectly("put", key, entry{content: value, until: until})
}

// spoiled is the content of a key that no command can read.
type spoiled struct{}

// Spoil stores a value that is not a string, such as a list, under a key.
func (s *Server) Spoil(key string) {
	s.putDirectly("spoil", key, entry{content: spoiled{}, until: forever})
}

func (s *Server) putDirectly(op, key string, e entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.store.watch([]string{key}, s.millis(), s.auditor(noClient, op, e.text()))()
	s.store[key] = e
}

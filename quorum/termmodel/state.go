package termmodel

const (
	maxServers = 4
	maxBatches = 7
	maxFaults  = 100
	// maxStream bounds the part of a replication stream that is kept. Explore fails if a world needs more.
	maxStream = 16
)

// A state is the whole world at one moment. It consists of single bytes, so it is cheap to copy and to hash.
type state struct {
	servers  [maxServers]server
	requests [2]request // by client
	file     snapshot
	// valid holds the promises whose TTL has not passed.
	valid promises
}

// An address is the index of a server plus one, and 0 for none.
type address uint8

// exited stands for the run_id of any process that no longer runs.
const exited address = 0xff

func (s *state) at(a address) *server { return &s.servers[a-1] }

// A client is 1 or 2, and 0 for none.
type client uint8

func (s *state) requestOf(c client) *request { return &s.requests[c-1] }

// promises is a set. Each client has at most two promises: its lease, and its request that awaits confirmation.
type promises uint8

func (c client) lease() promises   { return 1 << (c - 1) }
func (c client) pending() promises { return 4 << (c - 1) }

// A replID is a replication ID, and 0 for none.
type replID uint8

// freshID differs from all IDs in a normalized state.
const freshID replID = 2*maxServers + 2

// changes is a set of INFO fields that differ from their values at a greeting. Counters never fall and replication IDs
// never repeat, so the values themselves do not matter.
type changes uint8

const (
	replIDChanged changes = 1 << iota
	fullSyncChanged
	partialSyncChanged
	evictedChanged

	syncsChanged = fullSyncChanged | partialSyncChanged
)

// data is what a server stores and replicates.
type data struct {
	// holder is the value of the lock's key.
	holder client
	// outlasts holds the promises that expire no later than this copy of the key.
	outlasts promises
	marker   marker
}

// A marker holds the fields of the hash redlock:meta that matter to other servers.
type marker struct {
	// run names the process that was greeted last.
	run    address
	replID replID
	alone  bool
	// beat has a bit for each server whose present process had started when the beat was written.
	beat uint8
}

const allStarted = 1<<maxServers - 1

func (a address) bit() uint8 { return 1 << (a - 1) }

type server struct {
	primary bool
	// source is the primary to which this replica is attached.
	source address
	// link describes the connection to source.
	link link
	// A primary accepts a partial synchronization for replID, and for replID2 from offsets below secondOffset.
	replID, replID2 replID
	secondOffset    uint8
	// stream[i] is the data after the write at offset i. The backlog reaches from first to offset.
	first, offset uint8
	stream        [maxStream]data
	term          term
}

func (v *server) data() data { return v.stream[v.offset] }

func (v *server) write(d data) {
	v.offset++
	v.stream[v.offset] = d
}

// setMarker writes the marker, unless nothing in it changes.
func (v *server) setMarker(m marker) {
	if d := v.data(); d.marker != m {
		d.marker = m
		v.write(d)
	}
}

// A term holds the fields of the marker that count only under the replication ID with which they were written. They
// need no place in the stream, because a server that receives them begins a new term.
type term struct {
	// changed compares INFO with the values that the guard script has stored last.
	changed changes
	// canary is the canary for the present counters.
	canary canary
	// outlasts holds the promises that were sent before the quarantine began. The quarantine can end once it is empty.
	outlasts promises
	// wasAlone is true if a connection may exist that was greeted while the server worked alone.
	wasAlone bool
}

// A request is an acquire or a renewal that a server has executed and not yet confirmed.
type request struct {
	server address
	// offset is the position of the request's write in the server's stream.
	offset uint8
	// missing is the number of acknowledgements that WAIT still needs.
	missing uint8
	// alone and changed refer to the greeting of the request's connection.
	alone   bool
	changed changes
	// event occurs if the request is confirmed.
	event Event
}

// A snapshot is an RDB file. The zero value means that there is none.
type snapshot struct {
	data   data
	replID replID
	offset uint8
}

func (v *server) snapshot() snapshot { return snapshot{v.data(), v.replID, v.offset} }

// load replaces the server's data and backlog.
func (v *server) load(f snapshot) {
	*v = server{replID: f.replID, first: f.offset, offset: f.offset}
	v.stream[f.offset] = f.data
}

func (s *state) streamIsFull() bool {
	for i := range s.servers {
		if s.servers[i].offset == maxStream-1 {
			return true
		}
	}
	return false
}

// eachCopy calls f for every copy of the data: in servers, in backlogs and in the file.
func (s *state) eachCopy(f func(*data)) {
	for i := range s.servers {
		v := &s.servers[i]
		for at := v.first; at <= v.offset; at++ {
			f(&v.stream[at])
		}
	}
	f(&s.file.data)
}

// eachSet calls f for every set of promises.
func (s *state) eachSet(f func(*promises)) {
	f(&s.valid)
	s.eachCopy(func(d *data) { f(&d.outlasts) })
	for i := range s.servers {
		f(&s.servers[i].term.outlasts)
	}
}

// initial returns an intact, open group in which the first client holds the lock.
func (m *model) initial() state {
	const holder client = 1
	s := state{valid: holder.lease()}
	d := data{holder, holder.lease(), m.marker(1, 1, false)}
	for a := address(1); a <= m.servers; a++ {
		s.at(a).load(snapshot{data: d, replID: 1})
		s.at(a).source = 1
	}
	first := s.at(1)
	first.primary, first.source = true, 0
	return s
}

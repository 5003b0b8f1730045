package pipe

import (
	"time"

	"github.com/quorumlock/quorumlock/quorum/redisnode/internal/wire"
)

// These constants trade throughput, latency and the time to recover against each other. No value of them can make a node count a
// vote that its server has not given.

// The size of batches and queues; see outbox.go.
const (
	// maxBatch limits the operations of a batch on a single server, where each batch is one script call.
	maxBatch = wire.MaxCall
	// maxGroupBatch limits the operations of a batch on a replicated group. It is larger than maxBatch, so that a backlog shares one
	// confirmation instead of timing out behind many.
	maxGroupBatch = 2048
	// maxWaiting limits the requests that wait to be sent. It amounts to about ten milliseconds of work for a busy server.
	maxWaiting = 8192
	// backlog is the number of waiting requests above which urgent requests are moved to the front of the queue. A shorter queue is
	// sent within a few batches anyway.
	backlog = 4 * maxBatch
	// maxFlight bounds the batches in flight. It leaves room for paced batches behind the single requests of light load.
	maxFlight = maxLightLoad + pacedBatches
	// maxInFlight is the number of requests in flight at which no further batch is sent. Urgent requests can overtake others
	// only while those wait in the outbox.
	maxInFlight = pacedBatches * maxBatch
	// maxUnreadBytes limits the keys and values that a goroutine which must not block may leave in the socket of an only node. It
	// is the smallest send buffer that TCP has by default on Linux.
	maxUnreadBytes = 16 << 10
	// maxPooled limits the pool of unused requests, so that a burst does not keep its memory.
	maxPooled = 8 * maxBatch
)

// When a batch is sent; see outbox.go, send.go and buffering.go.
const (
	// lightLoad is the largest number of pending requests (queued or in flight) that counts as light load on a nearby server.
	// Under light load a request is sent at once, without waiting for earlier replies: so few requests gain little from
	// batching.
	lightLoad = 4
	// lightStep and maxLightLoad adapt that limit to the network. Requests to a distant server are pending because they are
	// in transit, not because a processor is busy, and waiting for a reply would delay them by much of a round trip. So the
	// limit is one request for each lightStep of the round-trip time, between lightLoad and maxLightLoad.
	lightStep    = 25 * time.Microsecond
	maxLightLoad = 24
	// crowdedFor is the number of batches for which the load still counts as heavy after it has been heavy once. Without
	// this delay, a brief lull among many callers would split their requests into small batches.
	crowdedFor = 32
	// pacedBatches is the largest number of batches per round trip that a distant server gets under heavy load. A request then waits
	// for only a small part of a round trip, and more batches would cost more CPU time than they save waiting.
	pacedBatches = 16
	// shareStep is the round-trip time for each batch that may be in flight under heavy load; see hasShare. It is about the round
	// trip to a server on the same machine, which gains nothing from further batches.
	shareStep = 100 * time.Microsecond
	// minPace is the minimum interval between batches while an earlier batch is unanswered. A nearby server replies sooner
	// than that, and each reply triggers the next batch.
	minPace = 500 * time.Microsecond
	// joinRequests gives up on returning callers after maxIdleYields yields in a row, or maxIdleTime, without a new request. A
	// caller that has not returned by then is doing other work.
	maxIdleYields = 8
	maxIdleTime   = 25 * time.Microsecond
	// maxJoinTime limits joinRequests as a whole. Under steady load, new requests keep arriving long after the goroutine's own
	// request has been sent.
	maxJoinTime = time.Millisecond
	// manyAnswers is the number of answers in a reply from which their callers are awaited even in a process that is short of CPU
	// time, where that can cost a time slice. So many callers may be what keeps the process busy, and smaller batches would make that
	// worse.
	manyAnswers = 16
	// longestBuffering limits how long Batch holds requests back. A batch is usually complete within microseconds. The limit
	// protects other callers if the goroutine that collects the batch gets no CPU time.
	longestBuffering = 10 * time.Millisecond
)

// Which goroutine reads a reply; see fetch.go.
const (
	// maxCallerRead limits how long a caller of Fetch reads from the connection before the read loop takes over. The limit
	// is needed because a caller that is reading does not notice that its engine is closing.
	maxCallerRead = 100 * time.Millisecond
	// minIdleStreak is how many calls in a row must find the connection idle before callers read their own replies, unless the
	// process is short of CPU time. Concurrent callers are faster with the read loop.
	minIdleStreak = 16
	// maxKernelDistance is the longest round-trip time at which a reader in a busy process waits in the kernel. The application cannot
	// use the processor meanwhile, so it must not be much more than the CPU time of a lock. maxKernelWait limits that wait.
	maxKernelDistance = 200 * time.Microsecond
	maxKernelWait     = time.Millisecond
)

// When a connection counts as dead, and who is blamed for a timeout; see link.go, idle.go and timeout.go.
const (
	// quietBeforeCheck is how long a connection must have been without a reply before the node checks whether the server has closed
	// it. The check is a system call, which a busy connection cannot afford for each request.
	quietBeforeCheck = time.Millisecond
	// idleAfter is how long a connection must have carried no lock operation before it is in doubt. It is below the idle timeout of
	// any gateway, and long enough that a slow server under load gets no additional connections.
	idleAfter = time.Second
	// suspectAfter is how long a reply may be pending before a second connection is tried. If the second connection opens,
	// the server is alive and the first connection is considered dead. The time allows TCP to retransmit a lost packet.
	suspectAfter = 500 * time.Millisecond
	// maxSilence is how long a reply may be pending before the connection is closed. It is much longer than callers wait, so
	// that one late reply does not cause the connection to be closed.
	maxSilence = 3 * time.Second
	// recently is the maximum age of the latest reply for the server to count as responsive. It spans several time slices, so a
	// reader that merely waits for its turn does not count as lagging.
	recently = 100 * time.Millisecond
	// readGrace extends the deadline of requests in flight while this process is too busy to read replies that have arrived.
	// Failing those requests would only add retries and releases to the load.
	readGrace = time.Second
	// slowReplicas is how long WAIT may take before the error of a timeout mentions it. A shorter wait is normal, and would send the
	// reader of the error to the wrong place.
	slowReplicas = 20 * time.Millisecond
)

// Opening and replacing connections; see connect.go, handshake.go, replace.go and reconnect.go.
const (
	// secondAttemptAfter is the minimum delay before a second parallel attempt, and nextAttemptAfter before each further attempt.
	// A healthy attempt is usually over by then, and a server that is down gets one attempt per second.
	secondAttemptAfter = 500 * time.Millisecond
	nextAttemptAfter   = time.Second
	// maxAttempts limits parallel attempts, each of which holds a socket. At the limit, a new attempt replaces the second oldest.
	maxAttempts = 4
	// maxAttemptGoroutines limits the goroutines of attempts, including canceled attempts. A canceled attempt keeps running
	// if a credentials provider ignores its context.
	maxAttemptGoroutines = 16
	// Once the server has rejected rejectionBurst connections in quick succession, for example for a wrong password,
	// requests fail immediately with that error until rejectionBackoff has passed. Otherwise a caller's retry loop would
	// open a connection per call.
	rejectionBurst   = 8
	rejectionBackoff = 100 * time.Millisecond
	// maxHandshakeRetries limits how often a request for a lock is resent on a new connection after the server has restarted or
	// lost its data. Without a limit, an address that leads to several servers would cause one connection after another.
	maxHandshakeRetries = 2
	// The backoff between two replacements doubles from minReplaceBackoff to maxReplaceBackoff. A server that stays a
	// replica therefore gets one new connection every two seconds, and only while there are requests.
	minReplaceBackoff = 100 * time.Millisecond
	maxReplaceBackoff = 2 * time.Second
	// The longest backoff between two reconnections is half of MaxTTL, so that a restart is noticed within one quarantine, but
	// it stays between these bounds. A server or proxy that keeps closing connections gets one per longest backoff.
	minReconnectLimit = 100 * time.Millisecond
	maxReconnectLimit = 10 * time.Second
	// maxIdleCheckInterval is the longest time between two checks of the connection. A check sends nothing, so it can be frequent.
	maxIdleCheckInterval = time.Second
	// trialLoginInterval is how often a node that has had no request yet tries to log in, and how long it waits before the first try.
	// Most nodes get a request sooner, and so never open a connection for a trial.
	trialLoginInterval = 5 * time.Second
)

// Replicated groups; see lanes.go and term.go.
const (
	// maxLanes limits the lanes of a node, because those of all clients count against the server's maxclients.
	maxLanes = 5
	// minLaneDelay is the confirmation time from which lanes are opened. Below it, larger batches save more time than lanes do.
	minLaneDelay = 500 * time.Microsecond
	// A lane is opened once laneDemand batches have had to wait for a connection within laneDemandWindow. Occasional
	// overlaps are not worth a connection.
	laneDemand       = 8
	laneDemandWindow = time.Second
	// laneIdleTime is how long an unused lane stays open. It is short, because the periodic term check uses only the main
	// connection, so nothing would notice if a router dropped an idle lane.
	laneIdleTime = 5 * time.Second
	// laneBackoff is how long the node does without lanes after one has failed. The server may be short of connections.
	laneBackoff = 5 * time.Second
	// termCheckInterval is how often an idle node checks for a new term, which begins with a failover, for example. The quarantine
	// starts with that check, so a longer interval would prolong the outage.
	termCheckInterval = time.Second
	// refusalCheckInterval is how often a node checks the term while it refuses requests because of the last check. A replica may be
	// back, which a renewal cannot wait a second for.
	refusalCheckInterval = 100 * time.Millisecond
)

// Reports; see health.go and warn.go.
const (
	// symptomLifetime is how long a failure counts if only another lock operation can show that it is over. Without a limit, an
	// application that has become idle would report the failure forever.
	symptomLifetime = 30 * time.Second
	// hiddenReplicasDelay is how long replicas must share an address before the node warns. It is well above MAX_LAG of term.lua,
	// for which the half-open old link of a reconnected replica looks like a second replica.
	hiddenReplicasDelay = 10 * time.Second
)

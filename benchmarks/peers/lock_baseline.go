package peers

import (
	"context"
	_ "embed" // the script
	"errors"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/benchmarks/lock"
	"github.com/quorumlock/quorumlock/benchmarks/measure"
)

// Floor returns the baseline, a point of reference for the cost of Redlock with this client library: concurrent requests to a node are
// sent together, and the caller waits for a majority. It does not renew, clean up or limit anything, so it must not be
// used as a lock. With batches, all requests share one script call; otherwise, each one is a separate call in a
// pipeline. The published tables show the faster variant.
func Floor(batches bool) lock.Subject {
	about := described{"baseline pipelined", "not a lock: one script call per request on every node, with concurrent requests in one pipeline"}
	if batches {
		about = described{"baseline batched", "not a lock: concurrent requests share one script call on every node"}
	}
	return baselineSubject{about, batches}
}

type baselineSubject struct {
	described
	batches bool
}

func (baselineSubject) Fits(int) bool { return true }

// LoadOnly implements [lock.LoadOnly]: the subject can neither wait for a lock nor tolerate a failed node.
func (baselineSubject) LoadOnly() {}

//go:embed lock_baseline.lua
var baselineScript string

func (s baselineSubject) Open(ctx context.Context, site measure.Site) (lock.Client, error) {
	c := &baselineClient{ttl: site.TTL.Milliseconds(), prefix: strconv.FormatInt(time.Now().UnixNano(), 36) + "-"}
	for _, addr := range site.Addrs {
		client := c.connect(&redis.Options{Addr: addr, MaxRetries: -1, PoolSize: 1})
		sha, err := client.ScriptLoad(ctx, baselineScript).Result()
		if err != nil {
			return nil, errors.Join(err, c.Close())
		}
		n := &baselineNode{client: client, sha: sha, queue: make(chan baselineOp, 4*maxBatch), batches: s.batches}
		c.nodes = append(c.nodes, n)
		c.work.Go(n.serve)
	}
	return c, nil
}

type baselineClient struct {
	clients
	nodes  []*baselineNode
	ttl    int64
	prefix string
	last   atomic.Int64
	work   sync.WaitGroup
}

// A baselineOp is one request to one node.
type baselineOp struct {
	kind, key, value string
	ttl              int64
	answer           chan<- bool // buffered for all nodes
}

var errNoMajority = errors.New("baseline: no majority")

func (c *baselineClient) Acquire(_ context.Context, name string) (lock.Hold, error) {
	h := &baselineHold{c, name, c.prefix + strconv.FormatInt(c.last.Add(1), 36)}
	if err := h.ask("a"); err != nil {
		_ = h.ask("r") // releases the votes of the attempt, which are never a majority
		return nil, err
	}
	return h, nil
}

func (c *baselineClient) Close() error {
	for _, n := range c.nodes {
		close(n.queue)
	}
	c.work.Wait()
	return c.clients.Close()
}

type baselineHold struct {
	client    *baselineClient
	key, held string
}

func (h *baselineHold) Extend(context.Context) error  { return h.ask("e") }
func (h *baselineHold) Release(context.Context) error { return h.ask("r") }

// ask sends a request to every node, and waits until a majority has agreed or is impossible.
func (h *baselineHold) ask(kind string) error {
	nodes := h.client.nodes
	answers := make(chan bool, len(nodes))
	for _, n := range nodes {
		n.queue <- baselineOp{kind: kind, key: h.key, value: h.held, ttl: h.client.ttl, answer: answers}
	}
	for missing, left := len(nodes)/2+1, len(nodes); missing > 0; left-- {
		if missing > left {
			return errNoMajority
		}
		if <-answers {
			missing--
		}
	}
	return nil
}

// A baselineNode is one server with one goroutine and one connection. Requests that arrive while it waits for a reply are
// sent together afterwards.
type baselineNode struct {
	client  *redis.Client
	sha     string
	queue   chan baselineOp
	batches bool
}

const maxBatch = 128

func (n *baselineNode) serve() {
	batch := make([]baselineOp, 0, maxBatch)
	for op := range n.queue {
		for batch = append(batch[:0], op); len(batch) < maxBatch && len(n.queue) > 0; { // nobody else receives
			batch = append(batch, <-n.queue)
		}
		if n.batches {
			n.call(batch)
		} else {
			n.pipeline(batch)
		}
	}
}

// notAfter returns the time after which a delayed request must not be executed any more.
func notAfter() int64 { return time.Now().Add(time.Second).UnixMicro() }

func (n *baselineNode) command(ops []baselineOp) *redis.Cmd {
	args := make([]any, 0, 4+4*len(ops))
	args = append(args, "evalsha", n.sha, len(ops))
	for _, op := range ops {
		args = append(args, op.key)
	}
	args = append(args, notAfter())
	for _, op := range ops {
		args = append(args, op.kind, op.value, op.ttl)
	}
	return redis.NewCmd(context.Background(), args...)
}

func (n *baselineNode) call(ops []baselineOp) {
	cmd := n.command(ops)
	_ = n.client.Process(context.Background(), cmd) // the error is also in cmd
	answer(ops, cmd)
}

func (n *baselineNode) pipeline(ops []baselineOp) {
	pipe := n.client.Pipeline()
	for i := range ops {
		_ = pipe.Process(context.Background(), n.command(ops[i:i+1]))
	}
	cmds, _ := pipe.Exec(context.Background()) // the errors are also in the commands
	for i, cmd := range cmds {
		answer(ops[i:i+1], cmd.(*redis.Cmd))
	}
}

// answer sends the result to each caller. An error counts as a refusal.
func answer(ops []baselineOp, cmd *redis.Cmd) {
	verdicts, err := cmd.Slice()
	for i, op := range ops {
		op.answer <- err == nil && i < len(verdicts) && verdicts[i] == int64(1)
	}
}

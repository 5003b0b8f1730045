package quorum_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/quorumlock/quorumlock/clock"
	"github.com/quorumlock/quorumlock/quorum"
	"github.com/quorumlock/quorumlock/quorum/memnode"
)

// Two clients compete for one key on three nodes. Each attempt must use a new, unique value.
func ExampleEngine_Acquire() {
	clk := clock.Process() // use clock.System() in a real program
	engine, err := quorum.NewEngine(memnode.Cluster(3, clk), quorum.Config{Clock: clk})
	if err != nil {
		log.Fatal(err)
	}
	defer engine.Close()

	ctx := context.Background()
	terms := quorum.Terms{TTL: 10 * time.Second, MinValidity: 5 * time.Second, Timeout: 500 * time.Millisecond}
	claim, err := engine.Acquire(ctx, "invoice:42", "worker-1/7f3a", terms)
	if err != nil {
		log.Fatal(err)
	}

	_, err = engine.Acquire(ctx, "invoice:42", "worker-2/09bc", terms)
	if miss := (*quorum.MissError)(nil); errors.As(err, &miss) && miss.Reason == quorum.Held {
		fmt.Println("held by", miss.Holder)
	}
	if err := claim.Release(ctx, 0); err != nil {
		log.Fatal(err)
	}
	// Output: held by worker-1/7f3a
}

// Three nodes keep a key until the instants 15, 17 and 10. With a quorum of two, the claim is valid until 15, because two
// nodes have the key until then. Neither the earliest nor the latest expiry matters. With a quorum of three, the claim is
// valid only until 10.
func ExampleValidUntil() {
	promises := []clock.Instant{15, 17, 10}
	fmt.Println(quorum.ValidUntil(promises, 2))
	fmt.Println(quorum.ValidUntil(promises, 3))
	// Output:
	// 15
	// 10
}

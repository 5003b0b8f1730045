// A user's program that imports the benchmark's adapters for other libraries.
package main

import (
	"fmt"

	"github.com/quorumlock/quorumlock/benchmarks/peers"
)

func main() { fmt.Println(peers.Redsync(false).Name()) }

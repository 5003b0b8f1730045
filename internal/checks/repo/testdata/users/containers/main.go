// A user's program that imports the container runner. It starts no container, so it needs no Docker.
package main

import (
	"fmt"

	"github.com/quorumlock/quorumlock/chaos/containers"
)

func main() { fmt.Println(containers.NewFleet(nil).Kind()) }

package cli

import (
	"context"
	"io"
)

// An Env holds the context and the standard streams of one invocation of redlock.
type Env struct {
	Ctx    context.Context // an Env lives only as long as its command
	Stdin  io.Reader
	Stdout io.Writer
	Stderr io.Writer
}

// Command upgrade stands in for a user's application in the compatibility tests of this package. It executes the tests'
// commands with the version of this project that it was built with.
//
// The tests build it with the released version, too, and let both use the same servers, in both directions, since people
// upgrade step by step and roll back. So this program uses only what the release exports. The tests also read data that the
// release has recorded, and check that every name that the release exports still exists. README.md says what is stored and
// how it may change.
package main

import (
	"io"
	"log"
	"os"
)

func main() {
	if err := serve(pipes{os.Stdin, os.Stdout}); err != nil {
		log.Fatal(err)
	}
}

// pipes are a connection to another process.
type pipes struct {
	io.Reader
	io.WriteCloser
}

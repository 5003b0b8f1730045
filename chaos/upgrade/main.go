// Command upgrade is a user's program that does what the tests of this package tell it, with the version of this project
// that it was built with.
//
// The tests build it with the released version, too, and let both use the same servers, in both directions, since people
// upgrade step by step and roll back. So this program uses only what the release exports. The tests also read data that
// the release has recorded, and look for every name that it exports. README.md says what is stored and how it may
// change.
package main

import (
	"errors"
	"log"
	"os"
)

func main() {
	if err := serve(standardStreams{}); err != nil {
		log.Fatal(err)
	}
}

// standardStreams is the connection to whoever has started this process.
type standardStreams struct{}

func (standardStreams) Read(p []byte) (int, error)  { return os.Stdin.Read(p) }
func (standardStreams) Write(p []byte) (int, error) { return os.Stdout.Write(p) }
func (standardStreams) Close() error                { return errors.Join(os.Stdin.Close(), os.Stdout.Close()) }

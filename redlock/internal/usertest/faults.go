package usertest

import (
	"fmt"
	"runtime"
	"strings"
)

// A Fault is a way in which an application's function can go wrong.
type Fault struct {
	Name string
	// Commit is the body of the function. A function without an error result drops the error.
	Commit func() error
}

// PanicValue is the argument with which the fault Panic panics.
const PanicValue = "a bug in the application"

// The faults.
var (
	Panic           = Fault{"panic", panicNow}
	Goexit          = Fault{"Goexit", exitNow}
	NilError        = Fault{"nil pointer", func() error { return (*queryError)(nil) }}
	WrappedNilError = Fault{"wrapped nil pointer", func() error { return fmt.Errorf("query: %w", (*queryError)(nil)) }}
)

var (
	// Exits are the faults of a function without an error result.
	Exits = []Fault{Panic, Goexit}
	// Faults are the faults of a function that returns an error.
	Faults = []Fault{Panic, Goexit, NilError, WrappedNilError}
)

func panicNow() error { panic(PanicValue) }

func exitNow() error {
	runtime.Goexit()
	return nil
}

// The methods of a nil *queryError panic.
type queryError struct{ cause error }

func (e *queryError) Error() string { return "query: " + e.cause.Error() }
func (e *queryError) Unwrap() error { return e.cause }

// HasStack reports whether log has the stack trace of a fault.
func HasStack(log string) bool {
	return strings.Contains(log, "usertest.panicNow") || strings.Contains(log, "usertest.exitNow") ||
		strings.Contains(log, "usertest.(*queryError)")
}

// Survive calls f in a new goroutine, as an HTTP server calls a handler. It reports whether f has returned, and the value of its panic.
func Survive(f func()) (returned bool, panicked any) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer func() { panicked = recover() }()
		f()
		returned = true
	}()
	<-done
	return returned, panicked
}

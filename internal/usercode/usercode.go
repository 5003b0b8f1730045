// Package usercode calls an application's code on the library's goroutines, where no caller could recover from its faults.
//
// A panic, a call of [runtime.Goexit], and a returned error whose methods panic all become a [*Fault], which fails that one call and
// is logged with its stack. The usual cause of such an error is a nil pointer in an error interface.
package usercode

import (
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
)

// A Func describes an application's function.
type Func struct {
	// Name is the subject of the log line, such as "stampede: a loader".
	Name string
	// Log receives the faults. If it is nil, the default logger of package slog is used.
	Log *slog.Logger
	// Later, if set, gets the call that logs a fault, for a goroutine that must not wait for the logger.
	Later func(log func())
}

// A Fault is the error of a function that has panicked or exited its goroutine.
type Fault struct { //nolint:errname // the name of the event, which the documentation uses too
	// Value is the argument of panic, or nil after runtime.Goexit.
	Value any
	// Stack is the stack trace of the fault.
	Stack []byte
}

func (f *Fault) Error() string {
	if f.Value == nil {
		return "the function called runtime.Goexit"
	}
	return fmt.Sprintf("panic: %v", f.Value)
}

// FaultOf returns the Fault that a call of this package has returned, or nil if err is the function's own result.
func FaultOf(err error) *Fault {
	fault, _ := err.(*Fault) //nolint:errorlint // a wrapped Fault comes from another call
	return fault
}

// Run calls f in the current goroutine, and then passes f's error or a [*Fault] to done. The methods of that error are safe to
// call. Nothing can stop runtime.Goexit, so in that case Run calls done but does not return.
func (u Func) Run(f func() error, done func(error)) {
	run(f, func(err error) {
		done(err) // first, because the logger may block
		if fault := FaultOf(err); fault != nil {
			u.log(fault)
		}
	})
}

func (u Func) log(fault *Fault) {
	write := func() { Logger(u.Log).Error(u.Name+" has panicked or exited its goroutine", fault.attributes()...) }
	if u.Later == nil {
		write()
		return
	}
	u.Later(write)
}

// Call is Run in a goroutine of its own, so that it also returns after runtime.Goexit.
func (u Func) Call(f func() error) (err error) {
	apart(func() { u.Run(f, func(result error) { err = result }) })
	return err
}

// Notify is Call for a function without a result.
func (u Func) Notify(f func()) {
	_ = u.Call(func() error { f(); return nil }) // a Fault has been logged
}

// Vet returns err, which the function has returned in its caller's goroutine, or a [*Fault] if the methods of err panic.
func (u Func) Vet(err error) error {
	u.Run(func() error { return err }, func(vetted error) { err = vetted })
	return err
}

func (f *Fault) attributes() []any { return []any{"err", f.Error(), "stack", string(f.Stack)} }

// errUnrelated matches no other error, so that errors.Is visits a whole tree of errors.
var errUnrelated = errors.New("unrelated")

// run is [Func.Run] without the log.
func run(f func() error, done func(error)) {
	var err error
	finished := false
	defer func() {
		if value := recover(); !finished {
			if err != nil && value != nil {
				value = fmt.Errorf("a method of the returned error, which may be a nil pointer in a %T, has panicked: %v", err, value)
			}
			err = &Fault{Value: value, Stack: debug.Stack()}
		}
		done(err)
	}()
	if err = f(); err != nil {
		_, _ = err.Error(), errors.Is(err, errUnrelated)
		_, _ = errors.AsType[*Fault](err)
	}
	finished = true
}

// apart calls f in another goroutine, and waits until that has ended.
func apart(f func()) {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		f()
	}()
	<-ended
}

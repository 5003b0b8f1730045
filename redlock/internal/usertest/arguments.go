// Package usertest imitates careless applications, for the tables in userspec and in the nested modules: it reuses the memory of
// arguments, supplies callbacks that misbehave, and lists the entry points that a table has to cover.
package usertest

import (
	"fmt"
	"runtime"
	"unsafe"
	"weak"
)

// Arguments makes strings and slices whose memory the application reuses after the call, as the Fiber web framework does. The
// zero value is ready to use, by one goroutine at a time.
type Arguments struct {
	overwrite []func()
	made      []argument
}

type argument struct {
	description string
	isReachable func() bool
}

// minCapacity keeps the runtime from putting several small arguments into one allocation.
const minCapacity = 32

// String returns a copy of text that changes at the next call of Reuse.
func (a *Arguments) String(text string) string {
	buffer := append(make([]byte, 0, len(text)+minCapacity), text...)
	track(a, text, buffer, '#')
	return unsafe.String(unsafe.SliceData(buffer), len(buffer))
}

// Strings returns a slice that is cleared at the next call of Reuse, of strings that change then.
func (a *Arguments) Strings(texts ...string) []string {
	made := Slice(a, texts...)
	for i, text := range texts {
		made[i] = a.String(text)
	}
	return made
}

// Slice returns a slice that is cleared at the next call of a.Reuse.
func Slice[T any](a *Arguments, elements ...T) []T {
	made := append(make([]T, 0, len(elements)+minCapacity), elements...)
	track(a, fmt.Sprintf("%T", made), made, *new(T))
	return made
}

func track[T any](a *Arguments, description string, memory []T, filler T) {
	pointer := weak.Make(unsafe.SliceData(memory))
	a.made = append(a.made, argument{description, func() bool { return pointer.Value() != nil }})
	a.overwrite = append(a.overwrite, func() {
		for i := range memory {
			memory[i] = filler
		}
	})
}

// Reuse overwrites all arguments. It returns those that something still refers to, which it learns from the garbage collector. So it
// also finds a reference whose effect no test would observe. results are kept alive meanwhile.
func (a *Arguments) Reuse(results ...any) (kept []string) {
	for _, overwrite := range a.overwrite {
		overwrite()
	}
	a.overwrite = nil
	runtime.GC()
	runtime.GC() // a sync.Pool keeps its contents for one more cycle
	for _, made := range a.made {
		if made.isReachable() {
			kept = append(kept, made.description)
		}
	}
	a.made = nil
	runtime.KeepAlive(results)
	return kept
}

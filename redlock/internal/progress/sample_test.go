package progress

import (
	"reflect"
	"regexp"
	"runtime"
	"strings"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/faultproxy"
)

// A sample is what the clients use at one moment. It leaves out the simulated servers and network.
type sample struct {
	at         time.Duration
	messages   int // sent so far
	goroutines int
	objects    map[string]int // the elements of the clients' slices, maps and channels, and their pointers, by field
}

func (w *world) sample() sample {
	synctest.Wait()
	s := sample{at: w.now(), goroutines: clientGoroutines()}
	count := census{objects: map[string]int{}, seen: map[uintptr]bool{}}
	for _, c := range w.clients {
		for _, server := range w.servers {
			s.messages += server.Link(c.id).CountIn(faultproxy.ToServer, faultproxy.Delayed)
		}
		if c.ctx.Err() == nil {
			count.walk(reflect.ValueOf(c.owned), "")
		}
	}
	s.objects = count.objects
	return s
}

var bubbleOf = regexp.MustCompile(`synctest bubble \d+\b`)

// clientGoroutines counts the goroutines of the caller's bubble, except those of the servers.
func clientGoroutines() (n int) {
	var dump string
	for size := 1 << 20; dump == ""; size *= 4 {
		buf := make([]byte, size)
		if used := runtime.Stack(buf, true); used < size {
			dump = string(buf[:used])
		}
	}
	own := bubbleOf.FindString(dump) // the caller's stack comes first
	for stack := range strings.SplitSeq(dump, "\n\n") {
		header, _, _ := strings.Cut(stack, "\n")
		if bubbleOf.FindString(header) == own && !strings.Contains(stack, "fakeredis.(*session)") && !strings.Contains(stack, "miniredis") {
			n++
		}
	}
	return n
}

// A census counts all that some values refer to. Unlike the size of the heap, the result is exact, and names the field that grows.
type census struct {
	objects map[string]int
	seen    map[uintptr]bool
}

// isNew reports whether the pointer or map v is neither nil nor counted already.
func (c census) isNew(v reflect.Value) bool {
	if v.IsNil() || c.seen[v.Pointer()] {
		return false
	}
	c.seen[v.Pointer()] = true
	return true
}

// mayRefer reports whether a value of this kind can refer to others.
func mayRefer(kind reflect.Kind) bool { return kind >= reflect.Array && kind != reflect.String }

// isWatched reports whether the census enters a struct of this package. The others belong to the simulator, or may be shared with
// cases that run at the same time.
func isWatched(pkg string) bool {
	_, inProject := strings.CutPrefix(pkg, "github.com/quorumlock/")
	return inProject && !strings.Contains(pkg, "/internal/sim/") && !strings.HasSuffix(pkg, "/progress") ||
		pkg == "" || pkg == "context" || strings.HasPrefix(pkg, "container/") || strings.HasPrefix(pkg, "golang.org/x/sync/")
}

// walk counts what v refers to under the name of field.
func (c census) walk(v reflect.Value, field string) {
	switch v.Kind() {
	case reflect.Pointer:
		if c.isNew(v) {
			c.objects[field]++
			c.walk(v.Elem(), field)
		}
	case reflect.Interface:
		c.walk(v.Elem(), field)
	case reflect.Struct:
		c.walkFields(v)
	case reflect.Slice, reflect.Array:
		c.walkElements(v, field)
	case reflect.Map:
		if c.isNew(v) {
			c.objects[field] += v.Len()
			for it := v.MapRange(); it.Next(); {
				c.walk(it.Value(), field)
			}
		}
	case reflect.Chan:
		c.objects[field] += v.Len()
	default:
	}
}

func (c census) walkFields(v reflect.Value) {
	if t := v.Type(); isWatched(t.PkgPath()) {
		for i := range v.NumField() {
			if f := v.Field(i); mayRefer(f.Kind()) {
				c.walk(f, t.String()+"."+t.Field(i).Name)
			}
		}
	}
}

func (c census) walkElements(v reflect.Value, field string) {
	if kind := v.Type().Elem().Kind(); !mayRefer(kind) && kind != reflect.String {
		return // a buffer
	}
	if v.Kind() == reflect.Slice {
		c.objects[field] += v.Len()
	}
	for i := range v.Len() {
		c.walk(v.Index(i), field)
	}
}

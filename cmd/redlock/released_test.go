package main

import (
	"encoding"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/bench"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/connect"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/demo"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/fleet"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/inspect"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/queue"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/run"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/serve"
	"github.com/quorumlock/quorumlock/internal/doctest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// released is the file that lists the commands, arguments, flags and JSON fields of released versions. Users rely on them, so
// lines may be added but never removed.
const released = "testdata/released.txt"

// documents maps each command to the type of its JSON output. If a command has a second kind of output, the key for that
// output is the command's name with a suffix, such as "status --permits".
var documents = map[string]any{
	"an error": cli.ErrorDocument{}, "bench": bench.Report{}, "bootstrap": fleet.GuardsDocument{}, "demo": demo.Report{}, "doctor": inspect.DoctorDocument{},
	"list": inspect.ListDocument{}, "lower-ttl": fleet.LoweredDocument{}, "reconfigure": fleet.PlanDocument{}, "release": inspect.ReleaseDocument{}, "restart": fleet.RestartsDocument{},
	"run": run.Message{}, "serve": serve.ReadyDocument{}, "status": inspect.StatusDocument{}, "status --permits": inspect.PermitsDocument{}, "version": cli.Build{},
	"queue list": queue.QueuesDocument{}, "queue list of one": queue.TasksDocument{}, "queue stats": queue.StatsDocument{}, "queue show": queue.FoundDocument{},
	"queue dead": queue.DeadDocument{}, "queue requeue": queue.HandledDocument{}, "queue purge": queue.HandledDocument{},
	"queue pause": queue.PauseDocument{}, "queue resume": queue.PauseDocument{}, "queue cancel": queue.CancelDocument{},
}

func TestCommandLine_KeepsReleasedFlagsAndJSONFields(t *testing.T) {
	parser, err := kong.New(&commandLine{}, kong.Name("redlock"))
	testkit.Must(t, err)
	var now []string
	for _, command := range parser.Model.Leaves(false) {
		path := command.FullPath()
		for _, argument := range command.Positional {
			now = append(now, fmt.Sprintf("%s <%s> %v", path, argument.Name, argument.Target.Type()))
			if !argument.Required {
				now = append(now, fmt.Sprintf("%s without <%s>", path, argument.Name))
			}
		}
		for _, f := range connect.FlagsOf(command) {
			now = append(now, fmt.Sprintf("%s --%s %v default=%s env=%s", path, f.Name, f.Target.Type().Kind(), f.Default, strings.Join(f.Envs, ",")))
			if !f.Required {
				now = append(now, fmt.Sprintf("%s without --%s", path, f.Name))
			}
			for value := range f.EnumMap() {
				now = append(now, fmt.Sprintf("%s --%s=%s", path, f.Name, value))
			}
		}
		now = append(now, path)
		takesJSON := slices.ContainsFunc(connect.FlagsOf(command), func(f *kong.Flag) bool { return f.Name == "json" })
		if _, known := documents[command.Path()]; takesJSON && !known {
			t.Errorf("%s has --json, but its document is not compared", path)
		}
	}
	for name, document := range documents {
		now = append(now, jsonFields("JSON of "+name+": ", reflect.TypeOf(document))...)
	}
	slices.Sort(now)
	for _, line := range doctest.Released(t, released, now) {
		if !slices.Contains(now, line) {
			t.Errorf("a released part of the interface was removed or changed: %s", line)
		}
	}
}

// jsonFields returns the path and the JSON type of each field of a document.
func jsonFields(path string, of reflect.Type) []string {
	if of.Implements(reflect.TypeFor[encoding.TextMarshaler]()) { // such as a time
		return []string{path + " string"}
	}
	switch of.Kind() {
	case reflect.Pointer:
		return jsonFields(path, of.Elem())
	case reflect.Slice, reflect.Array:
		return jsonFields(path+"[]", of.Elem())
	case reflect.Map:
		return jsonFields(path+"{}", of.Elem())
	case reflect.Struct:
		var fields []string
		for field := range of.Fields() {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			switch {
			case field.Anonymous && name == "":
				fields = append(fields, jsonFields(path, field.Type)...)
			case field.IsExported() && name != "-":
				fields = append(fields, jsonFields(path+"."+name, field.Type)...)
			}
		}
		return fields
	}
	return []string{path + " " + of.Kind().String()}
}

package main

import (
	"io"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
	"github.com/quorumlock/quorumlock/cmd/redlock/internal/clitest"
)

func TestParse_KeepsBytesOfEverySource(t *testing.T) {
	const name = "caf\xe9"
	settings := clitest.WriteFile(t, "settings", `{"users": "caf`+"\xe9"+`\t\u00e9\ud83d\ude00\\u", "nodes": ["unix:///`+name+`"], "data": "a:1"}`)
	tests := []struct {
		variable string // REDLOCK_NODES
		args     []string
		// field is the flag or argument to check.
		field string
		want  any
	}{
		{"", []string{"status", name}, "name", name},
		{"", []string{"doctor", "--name=" + name}, "name", name},
		{"", []string{"run", "job", "--", name, "", "-\x80,\\"}, "command", []string{name, "", "-\x80,\\"}},
		{"", []string{"run", "--also", name + ",", "--also=-\x80", "job", "--", "true"}, "also", []string{name + ",", "-\x80"}},
		{"", []string{"list", "--nodes", "unix:///" + name + `\,é,a:1`}, "nodes", []string{"unix:///" + name + ",é", "a:1"}},
		{"unix:///" + name + ",a:1", []string{"list"}, "nodes", []string{"unix:///" + name, "a:1"}},
		{"a:1", []string{"list", "--nodes", "b:1", "--nodes", name}, "nodes", []string{"b:1", name}},
		{"unset", []string{"serve", "--config", settings}, "nodes", []string{"unix:///" + name}},
		{"unset", []string{"serve", "--config", settings}, "users", name + "\té😀\\u"},
	}
	for _, tc := range tests {
		if t.Setenv("REDLOCK_NODES", tc.variable); tc.variable == "unset" {
			_ = os.Unsetenv("REDLOCK_NODES")
		}
		parsed, err := parse(tc.args, &cli.Env{Stdout: io.Discard, Stderr: io.Discard})
		if err != nil {
			t.Errorf("%q: %v", tc.args, err)
			continue
		}
		values := slices.Clone(parsed.Selected().Positional)
		for _, flag := range parsed.Selected().Flags {
			values = append(values, flag.Value)
		}
		i := slices.IndexFunc(values, func(v *kong.Value) bool { return v.Name == tc.field })
		if got := values[i].Target.Interface(); !reflect.DeepEqual(got, tc.want) {
			t.Errorf("%q: %s is %q, want %q", tc.args, tc.field, got, tc.want)
		}
	}
}

func TestErrors_NameInvalidText(t *testing.T) {
	for want, args := range map[string][]string{
		"half of a surrogate pair": {"serve", "--config", clitest.WriteFile(t, "settings", `{"users": "caf\udce9"}`)},
		`open /nowhere/caf\xe9:`:   {"serve", "--memory", "--users", "/nowhere/caf\xe9"},
		"--also":                   {"run", "--also", "--json", "job", "--", "true"},
	} {
		if _, stderr, code := called(t, args...); code != cli.ExitUsage || !strings.Contains(stderr, want) {
			t.Errorf("%q: exit code %d and %q, want %d and %q", args, code, stderr, cli.ExitUsage, want)
		}
	}
}

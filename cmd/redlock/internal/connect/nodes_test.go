package connect

import (
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/cmd/redlock/internal/cli"
)

func TestNodesFlag_ParsesAddressLists(t *testing.T) {
	for specs, want := range map[string]string{
		"redis://a:1,redis://b":     "a:1 b:6379",
		"a:1,10.0.0.1:2,[::1]:6379": "a:1 10.0.0.1:2 [::1]:6379",
		"a:1 ,\tb:2":                "a:1 b:2",
		`"a:1,redis://b:2"`:         "a:1 b:2", // in quotes
		"\ufeffa:1,b:2\r\n":         "a:1 b:2", // a file from Windows
		"redis://u:p@a:1":           "a:1",

		"redis://p:1?replicas=1,redis+sentinel://:p@s:1?addr=s:2&master_name=m&replicas=2&password=p," +
			"rediss+cluster://c:1?addr=c:2&replicas=1&tag=t": "p:1 m@s:1 {t}@c:1",
	} {
		endpoints, err := NodesFlag{Nodes: strings.Split(specs, ",")}.Endpoints()
		var addresses []string
		for _, e := range endpoints {
			addresses = append(addresses, e.Name())
		}
		if got := strings.Join(addresses, " "); err != nil || got != want {
			t.Errorf("addresses of %q = %q, %v, want %q", specs, got, err, want)
		}
	}
}

func TestNodesFlag_RejectsCommaSeparatedHostsInOneURLWithAdvice(t *testing.T) {
	for _, specs := range []string{
		"redis+sentinel://:secret@a:26379,b:26379/mymaster/0",
		"redis+sentinel://a:26379,b:26379?master_name=m&replicas=2",
		"redis+cluster://a:1,b:2,c:3?replicas=1&tag=t",
	} {
		_, err := NodesFlag{Nodes: strings.Split(specs, ",")}.URLs()
		if text := cli.Explain(err); !strings.Contains(text, "write each further host as addr=host:port") || strings.Contains(text, "secret") {
			t.Errorf("the error for %q is %q, want advice about addr= and no password", specs, text)
		}
	}
}

// FuzzNodesFlag_ErrorsNeverRevealPassword checks that no error reveals a password, however invalid the node list is. In the input, % marks the
// password's position.
func FuzzNodesFlag_ErrorsNeverRevealPassword(f *testing.F) {
	for _, seed := range []string{"redis://u:%@h:1", "redis://:%@h:1,redis://h:2", "%@h:1", "redis://:a,%@h", "unix://:%@/x?db=y", "redis://:%@h/nodb"} {
		f.Add(seed)
	}
	const password = "Xsecret9Z"
	f.Fuzz(func(t *testing.T, list string) {
		before, after, ok := strings.Cut(list, "%")
		// The text counts as a password only if an @ follows it before the next comma.
		if !ok || !strings.Contains(strings.SplitN(after, ",", 2)[0], "@") {
			return
		}
		_, err := NodesFlag{Nodes: strings.Split(before+password+after, ",")}.URLs()
		if text := cli.Explain(err); strings.Contains(text, password) {
			t.Errorf("the error for %q reveals the password: %s", list, text)
		}
	})
}

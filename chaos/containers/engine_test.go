package containers

import (
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/moby/moby/client"

	"github.com/quorumlock/quorumlock/internal/testenv"
)

// Sweep keeps the Docker objects of a running process, and removes those of a process that no longer exists.
func TestSweep_RemovesLeftoversOfKilledRuns(t *testing.T) {
	needsEngine(t)
	engine, err := connect(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer engine.Close()
	there := func(name string) bool {
		list, err := engine.VolumeList(t.Context(), client.VolumeListOptions{Filters: make(client.Filters).Add("name", name)})
		if err != nil {
			t.Fatal(err)
		}
		return len(list.Items) > 0
	}
	previous := strconv.Itoa(os.Getpid()) + "-1@" + processScope() // an earlier process with the same id
	for name, owner := range map[string]string{"redlock-sweep-mine": owner(), "redlock-sweep-left": previous} {
		if _, err := engine.VolumeCreate(t.Context(), client.VolumeCreateOptions{Name: name, Labels: map[string]string{Label: owner}}); err != nil {
			t.Fatal(err)
		}
	}
	removed, err := Sweep(t.Context())
	if err != nil || removed < 1 || there("redlock-sweep-left") {
		t.Errorf("Sweep = %d, %v; abandoned volume still exists: %v", removed, err, there("redlock-sweep-left"))
	}
	if !there("redlock-sweep-mine") {
		t.Error("Sweep removed a volume of this process")
	}
	if _, err := engine.VolumeRemove(t.Context(), "redlock-sweep-mine", client.VolumeRemoveOptions{}); err != nil {
		t.Error(err)
	}
}

func TestAbandoned_DetectsDeadOwnerFromLabel(t *testing.T) {
	self, gone := strconv.Itoa(os.Getpid()), strconv.Itoa(os.Getpid())+"-1"
	for name, tc := range map[string]struct {
		owner string
		want  bool
	}{
		"this process":                                   {owner(), false},
		"an older process with this id":                  {gone + "@" + processScope(), true},
		"a process after another boot":                   {gone + "@another-boot/" + processScope()[strings.LastIndex(processScope(), "/")+1:], false},
		"a process in another container of this machine": {gone + "@" + processScope() + "0", false},
		"this process, as earlier versions wrote it":     {self + "-" + startOf(os.Getpid()), false},
		"an older process, as earlier versions wrote it": {gone, true},
		"an impossible process id":                       {"0-", true},
		"an invalid label":                               {"x", true},
		"without a label":                                {"", true},
	} {
		t.Run(name, func(t *testing.T) {
			if got := abandoned(map[string]string{Label: tc.owner}); got != tc.want {
				t.Errorf("abandoned(%q) = %v", tc.owner, got)
			}
		})
	}
}

// labelVariable is an environment variable that holds an owner label. If it is set, the test binary runs no tests. It prints
// its own owner label, and the result of abandoned for the label in the variable.
const labelVariable = "REDLOCK_TEST_LABEL"

// Campaigns in different containers may share a Docker Engine without seeing each other's processes. Neither may consider
// the other's objects abandoned.
func TestAbandoned_IgnoresOwnerInOtherPIDNamespace(t *testing.T) {
	for name, options := range map[string][]string{"a container": {"--mount-proc"}, "with the /proc of the machine": nil} {
		elsewhere := exec.Command("unshare", append(append([]string{"--pid", "--fork"}, options...), os.Args[0])...)
		elsewhere.Env = append(os.Environ(), labelVariable+"="+owner())
		out, err := elsewhere.Output()
		if err != nil {
			testenv.Skipf(t, "no new namespace for processes: %v", err)
		}
		theirs, gone, _ := strings.Cut(strings.TrimSpace(string(out)), " ")
		if gone != "false" || abandoned(map[string]string{Label: theirs}) || strings.HasSuffix(theirs, processScope()) {
			t.Errorf("%s: the other process printed %s, and abandoned(its label) = %v; want different labels, and false on both sides", name, out, abandoned(map[string]string{Label: theirs}))
		}
	}
}

// The image must contain every library that a binary loads, so librariesOf lists libc and the dynamic loader.
func TestLibrariesOf_IncludesLibcAndLoader(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	list, err := librariesOf(t.Context(), self)
	if err != nil {
		t.Fatal(err)
	}
	static, err := isStatic(self)
	if err != nil {
		t.Fatal(err)
	}
	loads := strings.Join(list, " ")
	if static != (len(list) == 0) || !static && (!strings.Contains(loads, "libc.so") || !strings.Contains(loads, "/ld-")) {
		t.Errorf("a binary (static: %v) loads %q", static, list)
	}
	if _, err := isStatic("engine_test.go"); err == nil {
		t.Error("a text file was accepted as a binary")
	}
}

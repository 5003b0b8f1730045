package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/chaos/upgrade/api"
)

// Programs that were written for the release compile with this version, and find the same names in JSON.
func TestProgramsOfTheReleaseCompile(t *testing.T) {
	tree := releasedTree(t, release)
	for module, dependencies := range map[string]string{
		".": "", "redlock/redlockotel": "", "redlock/redlockprom": "", "chaos/containers": "that of Docker", "benchmarks/peers": "those of etcd",
	} {
		t.Run(module, func(t *testing.T) {
			if dependencies != "" && testing.Short() && os.Getenv("CI") != "true" {
				t.Skipf("it would download dozens of modules, %s among them", dependencies)
			}
			released, err := api.Load(filepath.Join(tree, module))
			if err != nil {
				t.Fatal(err)
			}
			present, err := api.Load(filepath.Join(root, module))
			if err != nil {
				t.Fatal(err)
			}
			for _, missing := range api.Missing(released, present) {
				t.Error(missing)
			}
		})
	}
}

// documentedUser is the file, among the data of a release, with the command by which its docs/servers.md makes a Redis user.
const documentedUser = "user.acl"

const releasedUser = releaseData + "/" + documentedUser

// Nobody has adapted the user to a change.
func TestTheUserIsThatOfTheRelease(t *testing.T) {
	_, user, _ := strings.Cut(string(read(t, filepath.Join(releasedTree(t, release), "docs", "servers.md"))), "```\nACL SETUSER")
	user, _, _ = strings.Cut("ACL SETUSER"+user, "```")
	if *update {
		write(t, releasedUser, []byte(user))
	}
	if user != string(read(t, releasedUser)) {
		t.Errorf("%s is not that of the release; go test ./chaos/upgrade -run %s -update writes it anew", releasedUser, t.Name())
	}
}

package main

import (
	"encoding/json"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/chaos/upgrade/api"
	"github.com/quorumlock/quorumlock/internal/doctest"
	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// The exported API and the JSON field names of the last release still exist, so programs written for it keep compiling.
func TestAPI_IsCompatibleWithRelease(t *testing.T) {
	tree := releasedTree(t, release)
	largeDependencies := map[string]string{"chaos/containers": "that of Docker", "benchmarks/peers": "those of etcd"}
	for _, module := range importableModules(t, tree) {
		t.Run(module, func(t *testing.T) {
			if dependencies := largeDependencies[module]; dependencies != "" && testing.Short() && !testkit.InCI() {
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

// importableModules returns the folders of the modules in a release's go.work, except those that have only programs and tests.
func importableModules(t *testing.T, tree string) (folders []string) {
	t.Helper()
	var workspace struct{ Use []struct{ DiskPath string } }
	testkit.Must(t, json.Unmarshal(run(t, tree, nil, "go", "work", "edit", "-json", "go.work"), &workspace))
	for _, use := range workspace.Use {
		if folder := path.Clean(use.DiskPath); folder != "examples" && folder != "chaos/failover" {
			folders = append(folders, folder)
		}
	}
	if !slices.Contains(folders, ".") {
		t.Fatalf("the release's go.work lists %q, but not the root module", folders)
	}
	return folders
}

// documentedUser is the file in a release's test data that holds the ACL SETUSER command from its docs/servers.md.
const documentedUser = "user.acl"

const releasedUser = releaseData + "/" + documentedUser

// The ACL user in the test data must be exactly the one that the release documented. Otherwise somebody could make the
// compatibility tests pass by granting more permissions.
func TestACLUserFixture_EqualsUserDocumentedInLastRelease(t *testing.T) {
	_, user, _ := strings.Cut(string(read(t, filepath.Join(releasedTree(t, release), "docs", "servers.md"))), "```\nACL SETUSER")
	user, _, _ = strings.Cut("ACL SETUSER"+user, "```")
	if doctest.Updating() {
		write(t, releasedUser, []byte(user))
	}
	if user != string(read(t, releasedUser)) {
		t.Errorf("%s is not that of the release; run this test with REDLOCK_UPDATE=1 to rewrite it", releasedUser)
	}
}

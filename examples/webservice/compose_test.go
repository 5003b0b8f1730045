package main

import (
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
)

// Each build entry in compose.yaml must name a Dockerfile that exists.
func TestComposeFile_RefersToExistingDockerfiles(t *testing.T) {
	text, err := os.ReadFile("compose.yaml")
	testkit.Must(t, err)
	builds := regexp.MustCompile(`build: \{context: ([^,}]+)(?:, dockerfile: ([^}]+))?\}`).FindAllStringSubmatch(string(text), -1)
	if len(builds) == 0 || len(builds) != strings.Count(string(text), "build:") {
		t.Fatalf("the test could parse only these build entries of compose.yaml: %q", builds)
	}
	for _, build := range builds {
		if _, err := os.Stat(filepath.Join(build[1], cmp.Or(build[2], "Dockerfile"))); err != nil {
			t.Errorf("%s: %v", build[0], err)
		}
	}
}

package quorumtest

import (
	"os"
	"testing"
)

func TestSelectsExample_IsTrueIfRunPatternMayMatchExample(t *testing.T) {
	t.Chdir(t.TempDir())
	if !selectsExample("^TestOther$") {
		t.Error("selectsExample() = false without source files, want true: the binary may contain examples")
	}
	if err := os.WriteFile("a_test.go", []byte("package a\n\nfunc ExampleOpen() {}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for pattern, want := range map[string]bool{
		"": true, "^Example": true, "TestOther|Open": true, "TestOther/sub|Open": true, "^TestOther$": false, "TestOther/Open": false,
	} {
		if got := selectsExample(pattern); got != want {
			t.Errorf("selectsExample(%q) = %v, want %v", pattern, got, want)
		}
	}
}

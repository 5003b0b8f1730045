package cli

import "testing"

func TestPrintable_PrintsDifferentStringsDifferently(t *testing.T) {
	for s, want := range map[string]string{"café": "café", `a "b"`: `a "b"`, "caf\xe9": `"caf\xe9"`, `"caf\xe9"`: `"\"caf\\xe9\""`} {
		if got := Printable(s); got != want {
			t.Errorf("Printable(%q) = %s, want %s", s, got, want)
		}
	}
}

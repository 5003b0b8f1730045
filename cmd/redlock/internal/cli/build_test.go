package cli

import (
	"runtime"
	"runtime/debug"
	"strings"
	"testing"
)

func TestBuild_StringShowsVersionAndRevision(t *testing.T) {
	checkout := &debug.BuildInfo{Main: debug.Module{Version: "(devel)"}, Settings: []debug.BuildSetting{
		{Key: "vcs.revision", Value: "0123456789abcdef"}, {Key: "vcs.modified", Value: "true"},
	}}
	for want, info := range map[string]*debug.BuildInfo{
		"redlock (unknown), ":                        nil,
		"redlock v1.2.3, ":                           {Main: debug.Module{Version: "v1.2.3"}},
		"redlock (devel) (0123456789ab, modified), ": checkout,
	} {
		if got := newBuild(info).String(); !strings.HasPrefix(got, want+runtime.Version()) {
			t.Errorf("newBuild(%+v) = %q, want it to begin with %q", info, got, want)
		}
	}
}

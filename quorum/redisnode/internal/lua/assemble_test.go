package lua

import (
	"strings"
	"testing"
	"testing/fstest"
)

func TestAssemble_InsertsSectionsAndConstants(t *testing.T) {
	for name, tc := range map[string]struct{ frame, part, want, wantErr string }{
		"sections are inserted in the order of their files": {
			frame: "first()\n  --@insert s\nlast()\n--@section s\nb()", part: "-- about\n--@section s\na()\n--@insert t\n--@section t\nt()",
			want: "-- dispatch.lua\nfirst()\n-- a.lua: s\na()\n-- a.lua: t\nt()\n-- dispatch.lua: s\nb()\n-- dispatch.lua\nlast()\n",
		},
		"constants are replaced outside of strings": {
			frame: "f(LATE, DASH, META, 'LATE -- text', KEYS) -- it's LATE",
			part:  "local LATE = -3\nlocal DASH = string.byte('-')\nlocal META = PREFIX .. 'meta'",
			want:  "-- dispatch.lua\n" + `f((-3), 45, 'p\039\092\010:meta', 'LATE -- text', KEYS)` + "\n",
		},
		"an undefined constant":     {frame: "f(LATE)", wantErr: "LATE is not defined"},
		"a constant defined twice":  {frame: "local AB = 1\nf()", part: "local AB = 2", wantErr: "AB is defined twice"},
		"a missing section":         {frame: "--@insert s", wantErr: `"s" does not exist`},
		"a cycle":                   {frame: "--@insert s", part: "--@section s\n--@insert s", wantErr: "inserts itself"},
		"an unused section":         {frame: "f()", part: "--@section s\ng()", wantErr: `"s" is never inserted`},
		"code outside of a section": {frame: "f()", part: "g()", wantErr: `"a.lua" is never inserted`},
		"a misspelled directive":    {frame: "--@include s", wantErr: "--@include s"},
	} {
		t.Run(name, func(t *testing.T) {
			files := fstest.MapFS{"dispatch.lua": {Data: []byte(tc.frame)}, "a.lua": {Data: []byte(tc.part)}}
			got, err := assemble(files, []string{"a.lua", "dispatch.lua"}, "p'\\\n:")
			if tc.wantErr != "" {
				if err == nil || !strings.Contains(err.Error(), tc.wantErr) {
					t.Errorf("error = %v, want one with %q", err, tc.wantErr)
				}
			} else if err != nil || got != batchTitle+tc.want {
				t.Errorf("script = %q, %v; want %q", got, err, batchTitle+tc.want)
			}
		})
	}
}

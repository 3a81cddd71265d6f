package version

import (
	"runtime/debug"
	"testing"
)

func TestBuilt(t *testing.T) {
	settings := []debug.BuildSetting{{Key: "vcs.revision", Value: "f8ac91b2c5"}, {Key: "vcs.time", Value: "2026-12-22T07:50:00Z"}}
	for _, c := range []struct {
		name       string
		info       *debug.BuildInfo
		commit, at string
	}{
		{"in a checkout", &debug.BuildInfo{Main: debug.Module{Version: "(devel)"}, Settings: settings}, "f8ac91b2c5", "2026-12-22T07:50:00Z"},
		{"by go install", &debug.BuildInfo{Main: debug.Module{Version: "v0.0.0-20261222075000-f8ac91b2c5d1"}}, "f8ac91b2c5d1", "2026-12-22T07:50:00Z"},
		{"without Git", &debug.BuildInfo{Main: debug.Module{Version: "(devel)"}}, "unknown", ""},
		{"without any record", nil, "unknown", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			if commit, at := built(c.info, c.info != nil); commit != c.commit || at != c.at {
				t.Errorf("got %s, %s; want %s, %s", commit, at, c.commit, c.at)
			}
		})
	}
}

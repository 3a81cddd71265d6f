package version

import (
	"os"
	"os/exec"
	"runtime/debug"
	"strconv"
	"strings"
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

// Operators tell upgraded nodes from the others by the version.
func TestVersion_differsFromReleasedVersions(t *testing.T) {
	const root = "../../.."
	released, err := os.ReadFile(root + "/test/upgrade/released.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(released)) {
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		commit := fields[0]
		t.Run(commit, func(t *testing.T) {
			err := exec.Command("git", "-C", root, "cat-file", "-e", commit).Run()
			if err != nil {
				t.Skipf("this checkout does not have the commit: %v", err)
			}
			grep := exec.Command("git", "-C", root, "grep", "-h", "^const Version = ", commit, "--", "*/version.go")
			declaration, err := grep.Output()
			if err != nil {
				t.Fatalf("find the version of the commit: %v", err)
			}
			if strings.Contains(string(declaration), strconv.Quote(Version)) {
				t.Errorf("version %s is released already: raise Version", Version)
			}
		})
	}
}

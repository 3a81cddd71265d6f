package arch_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// versionNumber matches a version of skep, but no part of an IP address.
var versionNumber = regexp.MustCompile(`(?:^|[^\w.])v?(0\.\d+\.\d+)(?:[^\w.]|\.\s|\.?$)`)

// mayNameVersions reports whether a file is the gate for versions, or reads old data. See docs/design/compatibility.md.
func mayNameVersions(path string) bool {
	return slices.Contains([]string{"compat.go", "migrate.go"}, filepath.Base(path)) ||
		path == filepath.Join(root, "internal/lib/version/version.go")
}

func TestVersions_standOnlyInTheGateAndInMigrations(t *testing.T) {
	isSource := func(path string) bool {
		isGo := strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go")
		isGenerated := strings.HasSuffix(path, ".pb.go") // it names the version of its generator
		return (isGo && !isGenerated || strings.HasSuffix(path, ".proto")) && !mayNameVersions(path)
	}
	for _, dir := range []string{"api", "cmd", "internal"} {
		refuseVersions(t, dir, isSource)
	}
}

func TestVersions_standOnNoPageForUsersButTheChangelog(t *testing.T) {
	isForUsers := func(path string) bool { return strings.HasSuffix(path, ".md") && !strings.Contains(path, "/design/") }
	refuseVersions(t, "docs", isForUsers)
	refuseVersions(t, "README.md", isForUsers)
}

func TestVersions_areToldFromAddresses(t *testing.T) {
	for line, want := range map[string]bool{
		"needs skep 0.4.0 or later": true, `"v0.12.1"`: true, "since 0.5.0.": true, "before 0.3.0. Then": true,
		"0.0.0.0:80": false, "10.0.3.1": false, "192.0.2.1/24": false, "Engine 20.10.24": false,
	} {
		if versionNumber.MatchString(line) != want {
			t.Errorf("%q: got %t", line, !want)
		}
	}
}

// refuseVersions reports each version in the chosen files below a path.
func refuseVersions(t *testing.T, below string, isChosen func(path string) bool) {
	t.Helper()
	err := filepath.WalkDir(filepath.Join(root, below), func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !isChosen(path) {
			return err
		}
		text, err := os.ReadFile(path)
		for i, line := range strings.Split(string(text), "\n") {
			isOfPlugin := strings.Contains(line, `"SchemaVersion"`) // of Docker's format for plugins
			if found := versionNumber.FindStringSubmatch(line); found != nil && !isOfPlugin {
				t.Errorf("%s:%d names the version %s: see docs/design/compatibility.md", path, i+1, found[1])
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

//go:build linux

package upgrade_test

import (
	"cmp"
	_ "embed"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/skep/skep/internal/testing/longtest"
)

// releasedVar is an environment variable with commits or tags to upgrade from, instead of those of released.txt.
const releasedVar = "SKEP_TEST_RELEASED"

// The releases that introduced something that these tests use.
const (
	release020 = "3e63c643" // skep deploy, and users
	release030 = "08d4fdfa" // histories, standbys, exports, and homes of directories
)

//go:embed released.txt
var releasedText string

// releases returns the commits of all releases, oldest first.
func releases() []string { return strings.Fields(releasedText) }

// releasesBetween returns the releases after the first one and before the last one.
func releasesBetween() []string {
	all := releases()
	return all[1 : len(all)-1]
}

// isBefore reports whether release is older than other. A commit that released.txt lacks counts as the newest.
func isBefore(release, other string) bool {
	all := releases()
	return slices.Contains(all[:slices.Index(all, other)], release)
}

// fromEachRelease runs a live upgrade from each release for which applies is true. Only the long tests
// upgrade from the releases in between, so that a further release does not slow down make ci.
// TestStoredData_opens covers those releases there.
func fromEachRelease(t *testing.T, applies func(release string) bool, upgrade func(*testing.T, *testCluster)) {
	t.Helper()
	chosen := os.Getenv(releasedVar)
	for _, release := range strings.Fields(cmp.Or(chosen, releasedText)) {
		if !applies(release) {
			continue
		}
		t.Run("from "+release, func(t *testing.T) {
			if chosen == "" && slices.Contains(releasesBetween(), release) {
				longtest.Only(t)
			}
			t.Parallel()
			upgrade(t, newCluster(t, release))
		})
	}
}

func anyRelease(string) bool { return true }

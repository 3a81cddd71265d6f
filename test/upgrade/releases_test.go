//go:build linux

package upgrade_test

import (
	_ "embed"
	"slices"
	"strings"
)

// The releases that introduced something that these tests use.
const (
	release020 = "3e63c643" // skep deploy, and users
	release030 = "08d4fdfa" // histories, standbys, exports, and homes of directories
	release040 = "e67d1ba1" // snapshots
)

//go:embed released.txt
var releasedText string

// releases returns the commits of all releases, oldest first.
func releases() []string { return strings.Fields(releasedText) }

// isBefore reports whether release is older than other. A commit that released.txt lacks counts as the newest.
func isBefore(release, other string) bool {
	all := releases()
	return slices.Contains(all[:slices.Index(all, other)], release)
}

// previousRelease returns the commit of the only release that works together with the new version.
func previousRelease() string {
	all := releases()
	return all[len(all)-1]
}

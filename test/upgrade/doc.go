// Package upgrade tests that a cluster of real Docker Engines goes on with its containers and data
// when skep is upgraded from a released version, and when it is downgraded again. released.txt has
// the commit or tag of each such version.
//
// By default, live upgrades start from the first and the last release. The releases in between have left their data in
// testdata/stored, which the new version must open. The long tests upgrade from each release.
package upgrade

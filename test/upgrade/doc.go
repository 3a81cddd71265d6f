// Package upgrade tests that a cluster of real Docker Engines goes on with its containers and data when skep is upgraded
// from the previous release, and when it is downgraded again. It also opens the data that each release has left in
// testdata/stored. released.txt has the commits of the releases.
package upgrade

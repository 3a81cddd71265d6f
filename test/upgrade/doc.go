// Package upgrade tests that a cluster of real Docker Engines goes on with its containers and data
// when skep is upgraded from a released version, and when it is downgraded again. released.txt has
// the commit or tag of each such version.
package upgrade

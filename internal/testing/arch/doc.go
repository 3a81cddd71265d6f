// Package arch tests the whole program: packages import only those below them on the map in
// CONTRIBUTING.md, and no feature that users or other nodes depend on is removed.
package arch

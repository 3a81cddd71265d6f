// Package dependency compiles only on Linux.
package dependency

// Call calls a function that only Linux has.
func Call() { onlyOnLinux() }

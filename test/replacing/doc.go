// Package replacing tests on real engines that all ways of replacing data work on disks of its own, refuse before they stop
// anything, and work together with the previous release.
package replacing

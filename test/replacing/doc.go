// Package replacing tests on real engines that all ways of replacing data work on disks of its own, refuse before they stop
// anything.
package replacing

// Package panics tests on real engines that a panic in a loop of skep daemon costs only that piece of work.
package panics

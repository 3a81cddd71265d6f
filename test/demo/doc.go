// Package demo runs the demo and checks its output: as root on real engines, and as an unprivileged user on
// simulated ones.
package demo

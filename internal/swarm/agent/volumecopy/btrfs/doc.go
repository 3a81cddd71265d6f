// Package btrfs takes snapshots of Btrfs subvolumes, and finds the ranges of a file that differ between two of them.
// It needs Linux and CAP_SYS_ADMIN, but no programs.
package btrfs

// Package diskspace measures the free space of file systems.
package diskspace

//go:build !unix

package node

import "os"

// lockFile does nothing: skep daemon, which it would exclude, runs on Linux only.
func lockFile(*os.File) error { return nil }

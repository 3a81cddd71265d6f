//go:build !unix

package spool

import (
	"math"
	"os"
)

// fileSystemSpace returns no limit: a full file system is an error when the spool is written.
func fileSystemSpace(*os.File) (free, total int64, err error) {
	return math.MaxInt64, math.MaxInt64, nil
}

package imagegc

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// usedPercent returns the Use% of df for a directory: blocks that are reserved for root do not count as free.
func usedPercent(dir string) (float64, error) {
	var stat unix.Statfs_t
	if err := unix.Statfs(dir, &stat); err != nil {
		return 0, fmt.Errorf("statfs %s: %w", dir, err)
	}
	used := stat.Blocks - stat.Bfree
	return 100 * float64(used) / float64(max(1, used+stat.Bavail)), nil
}

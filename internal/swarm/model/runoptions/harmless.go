package runoptions

import (
	"slices"
	"strconv"
)

// NeedingAdmin returns the options that may give a container access to its node, or priority over others there.
// That holds for each option that is not listed here.
func (o *Options) NeedingAdmin() []string {
	const defaultShares = 1024
	return slices.DeleteFunc(o.Names(), func(name string) bool {
		switch value := o.given[name]; name {
		case "shm-size", "memory-swap", "cpuset-cpus", "cpuset-mems":
			return true
		case "ipc", "cgroupns":
			return value == "private" || value == "none"
		case "cpu-shares":
			shares, err := strconv.Atoi(value)
			return err == nil && shares <= defaultShares
		}
		return false
	})
}

//go:build !linux

package doctor

func measureDisks(dirs []string) (disks []Disk) {
	for _, dir := range dirs {
		disks = append(disks, Disk{Dir: dir, Error: "that needs Linux"})
	}
	return disks
}

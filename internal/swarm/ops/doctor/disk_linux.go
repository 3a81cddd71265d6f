package doctor

import "golang.org/x/sys/unix"

// measureDisks returns each file system of the directories once.
func measureDisks(dirs []string) (disks []Disk) {
	seen := map[uint64]bool{}
	for _, dir := range dirs {
		var file unix.Stat_t
		var fs unix.Statfs_t
		err := unix.Stat(dir, &file)
		if err == nil {
			err = unix.Statfs(dir, &fs)
		}
		if err != nil {
			disks = append(disks, Disk{Dir: dir, Error: err.Error()})
			continue
		}
		if seen[file.Dev] {
			continue
		}
		seen[file.Dev] = true
		used := fs.Blocks - fs.Bfree
		disks = append(disks, Disk{
			Dir: dir, Free: fs.Bavail * uint64(fs.Bsize),
			Used: percent(used, used+fs.Bavail), InodesUsed: percent(fs.Files-fs.Ffree, fs.Files),
		})
	}
	return disks
}

func percent(part, whole uint64) float64 {
	if whole == 0 { // some file systems have no fixed number of inodes
		return 0
	}
	return 100 * float64(part) / float64(whole)
}

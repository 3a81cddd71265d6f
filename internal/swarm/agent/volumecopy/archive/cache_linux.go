package archive

import (
	"errors"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// cacheWindow is the unit in which a cacheGuard works, in bytes. The kernel reads ahead less than that.
const cacheWindow = 32 << 20

// cacheGuard leaves the page cache as it was before a file was read from start to end. It drops the pages that the reads
// have loaded, which would displace those that a database needs. Its errors cost only cache, so it ignores them.
// CheckCacheGuard finds the one that would affect all files.
type cacheGuard struct {
	file *openFile
	// cached has the result of mincore for the window that is being read and for the next one, by their offsets.
	cached map[int64][]byte
}

func guardCache(f *openFile) cacheGuard { return cacheGuard{f, map[int64][]byte{}} }

// beforeRead is called before each read at an offset.
func (g cacheGuard) beforeRead(offset int64) {
	offset -= offset % cacheWindow
	g.dropBefore(offset)
	for _, window := range []int64{offset, offset + cacheWindow} {
		_, isKnown := g.cached[window]
		if length := min(cacheWindow, g.file.st.Size-window); !isKnown && length > bufferSize {
			g.cached[window] = cachedPages(g.file.fd, window, int(length))
		}
	}
}

func (g cacheGuard) close() { g.dropBefore(g.file.st.Size) }

func (g cacheGuard) dropBefore(offset int64) {
	for window, pages := range g.cached {
		if window >= offset {
			continue
		}
		first := 0
		size := os.Getpagesize()
		for i, state := range append(pages, 1) {
			if state&1 == 0 {
				continue
			}
			if i > first {
				_ = unix.Fadvise(g.file.fd, window+int64(first*size), int64((i-first)*size), unix.FADV_DONTNEED)
			}
			first = i + 1
		}
		delete(g.cached, window)
	}
}

// cachedPages returns a byte for each page in a range of a file, which is odd if the page is cached. It returns nil if
// the kernel does not tell.
func cachedPages(fd int, offset int64, length int) []byte {
	mapped, err := unix.Mmap(fd, offset, length, unix.PROT_NONE, unix.MAP_SHARED)
	if err != nil {
		return nil
	}
	pages, err := mincore(mapped)
	if unix.Munmap(mapped) != nil || err != nil {
		return nil
	}
	return pages
}

// CheckCacheGuard returns an error if this process may not ask which pages are cached. Each copy then leaves all that it
// has read in the page cache.
func CheckCacheGuard() error {
	mapped, err := unix.Mmap(-1, 0, os.Getpagesize(), unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return os.NewSyscallError("mmap", err)
	}
	_, err = mincore(mapped)
	return errors.Join(err, unix.Munmap(mapped))
}

func mincore(mapped []byte) ([]byte, error) {
	pages := make([]byte, (len(mapped)-1)/os.Getpagesize()+1)
	_, _, errno := unix.Syscall(unix.SYS_MINCORE,
		uintptr(unsafe.Pointer(&mapped[0])), uintptr(len(mapped)), uintptr(unsafe.Pointer(&pages[0])))
	if errno != 0 {
		return nil, os.NewSyscallError("mincore", errno)
	}
	return pages, nil
}

// cacheAllowance returns how many bytes of busy files a pass leaves in the cache: a quarter of the machine's memory.
// These files are read again while their writers are frozen, which should not wait for the disk.
func cacheAllowance() int64 {
	var machine unix.Sysinfo_t
	_ = unix.Sysinfo(&machine) // it cannot fail
	return int64(machine.Totalram) * int64(machine.Unit) / 4
}

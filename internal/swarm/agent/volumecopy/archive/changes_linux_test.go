package archive

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/swarm/agent/volumecopy/btrfs"
)

// fromSnapshot makes a pass from a new snapshot, checks its result, and returns how many bytes the sender has read.
func (m mirror) fromSnapshot() (read int64) {
	m.t.Helper()
	top := filepath.Dir(m.Root)
	previous := m.Snapshot
	snapshot := fmt.Sprint(top, "/", rand.Int())
	must(m.t, errors.Join(m.Flush(), btrfs.Snapshot(top, snapshot)))
	m.Snapshot = snapshot + "/source"
	var stream bytes.Buffer
	before := bytesRead(m.t)
	_, err := m.Send(m.t.Context(), &stream)
	read = bytesRead(m.t) - before
	must(m.t, errors.Join(err, Extract(m.t.Context(), &stream, m.target, 0)))
	want := describe(m.t, m.Root)
	maps.DeleteFunc(want, func(key, _ string) bool { return strings.HasSuffix(key, " btrfs.compression") })
	m.wantTree(want)
	if previous != "" {
		must(m.t, btrfs.Remove(filepath.Dir(previous)))
	}
	return read
}

func bytesRead(t *testing.T) (n int64) {
	t.Helper()
	counters, readErr := os.ReadFile("/proc/self/io")
	_, err := fmt.Sscanf(string(counters), "rchar: %d", &n)
	must(t, errors.Join(readErr, err))
	return n
}

// changeTable makes one change to a large file, of any kind that Btrfs records differently.
func changeTable(t *testing.T, random *rand.Rand, path string) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	must(t, err)
	defer f.Close()
	fd := int(f.Fd())
	at := random.Int64N(4 * bufferSize)
	length := 1 + random.Int64N(bufferSize)>>random.IntN(8)
	aligned := func(n int64) uint64 { return uint64(n - n%blockSize) }
	switch random.IntN(10) {
	case 0:
		err = f.Truncate(at + bufferSize)
	case 1:
		err = unix.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, at, length)
	case 2:
		err = unix.Fallocate(fd, unix.FALLOC_FL_ZERO_RANGE, at, length)
	case 3:
		clone := &unix.FileCloneRange{Src_fd: int64(fd), Src_offset: aligned(at / 2), Src_length: aligned(length), Dest_offset: aligned(at)}
		err = ignore(unix.IoctlFileCloneRange(fd, clone), unix.EINVAL)
	case 4:
		err = ignore(unix.Renameat2(unix.AT_FDCWD, path, unix.AT_FDCWD, filepath.Dir(path)+"/table0", unix.RENAME_EXCHANGE), unix.ENOENT)
	default:
		_, err = f.WriteAt(bytes.Repeat(fmt.Append(nil, at), int(length))[:length], at)
	}
	must(t, err)
}

func TestSend_findsAllChangesBetweenSnapshots(t *testing.T) {
	for name, flags := range map[string]int{"plain": 0, "chattr +C": 0x800000, "compressed": 0x4} {
		t.Run(name, func(t *testing.T) {
			m := newMirror(t, labtest.Disk(t, "btrfs", memoryDir(t, "")))
			root, err := os.Open(m.Root)
			must(t, errors.Join(err, unix.IoctlSetPointerInt(int(root.Fd()), unix.FS_IOC_SETFLAGS, flags), root.Close()))
			random := rand.New(rand.NewPCG(3, 4))
			for range 60 {
				for range 8 {
					changeTable(t, random, fmt.Sprint(m.Root, "/table", random.IntN(3)))
				}
				changeAtRandom(random, m.Root, 10)
				m.fromSnapshot()
			}
		})
	}
}

func TestSend_readsOnlyTheChangesFromASnapshot(t *testing.T) {
	const (
		size   = 48 << 20
		writes = 1000 // more extents than one answer of the kernel has
	)
	m := newMirror(t, labtest.Disk(t, "btrfs", memoryDir(t, "")))
	must(t, writeAt(m.Root+"/table", bytes.Repeat([]byte("row"), size/3), 0))
	m.fromSnapshot()
	random := rand.New(rand.NewPCG(5, 6))
	for range 2 {
		for range writes {
			must(t, writeAt(m.Root+"/table", []byte("!"), random.Int64N(size)))
		}
		if read := m.fromSnapshot(); read > writes*blockSize*11/10 {
			t.Errorf("%d changed blocks have cost reads of %d bytes", writes, read)
		}
	}
}

func TestDescribe_makesAnyTreeABase(t *testing.T) {
	m := newMirror(t, memoryDir(t, ""))
	random := rand.New(rand.NewPCG(7, 8))
	for range 100 {
		changeAtRandom(random, m.Root, 20)
		changeAtRandom(random, filepath.Join(m.target, TreeName), 20)
		must(t, Describe(t.Context(), m.target, 0))
		index, err := os.ReadFile(filepath.Join(m.target, IndexName))
		must(t, errors.Join(err, StoreIndex(m.Work, 0, bytes.NewReader(index))))
		m.capture(func(*Capture) {})
	}
}

func TestSend_leavesTheCacheAsItWas(t *testing.T) {
	const (
		size   = 2*cacheWindow + 8<<20
		cached = 8 << 20
	)
	m := newMirror(t, labtest.Disk(t, "ext4", memoryDir(t, "")))
	f, err := os.Create(m.Root + "/table")
	must(t, err)
	defer f.Close()
	var got int
	for try := 0; try < 5 && got == 0; try++ { // the kernel may take the pages for other programs
		must(t, writeAt(f.Name(), bytes.Repeat([]byte("rows"), size/4), 0))
		m.settle()
		must(t, unix.Fadvise(int(f.Fd()), cached, 0, unix.FADV_DONTNEED))
		_, err = m.Send(t.Context(), io.Discard)
		must(t, err)
		got = bytes.Count(cachedPages(int(f.Fd()), 0, size), []byte{1}) * os.Getpagesize()
	}
	if got == 0 || got > 3*cached {
		t.Errorf("%d bytes are cached, and %d were before", got, cached)
	}
}

// FuzzIndex gives a sender any index, as another node could. The pass must end, and send no more than the tree's content
// and the removals that the index asks for.
func FuzzIndex(f *testing.F) {
	root := f.TempDir()
	must(f, errors.Join(os.Mkdir(root+"/d", 0o700), writeAt(root+"/f", []byte("end"), 2*bufferSize)))
	f.Add("D\x01d\x00\x00N\x01f\x00\x01\x0812345678\x00\x00")
	f.Add("N\x01f\x00" + strings.Repeat("\x01\x0812345678", 500))
	f.Add(strings.Repeat("D\x01a\x00", 10000))
	f.Fuzz(func(t *testing.T, index string) {
		s := Sender{Root: root, Work: t.TempDir()}
		must(t, StoreIndex(s.Work, 0, strings.NewReader(index)))
		var sent byteCount
		if _, err := s.Send(t.Context(), &sent); ignore(err, ErrInvalid) != nil || int(sent) > 3*bufferSize+len(index) {
			t.Errorf("the pass has sent %d bytes: %v", sent, err)
		}
	})
}

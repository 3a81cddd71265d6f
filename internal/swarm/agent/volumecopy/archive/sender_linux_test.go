package archive

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"github.com/skep/skep/internal/lab/labtest"
)

// mirror is a Sender with its receiver.
type mirror struct {
	*Sender
	t      *testing.T
	target string
}

// onEachFileSystem runs a test with an empty tree: in memory, and on disks.
func onEachFileSystem(t *testing.T, test func(*testing.T, mirror)) {
	t.Helper()
	for _, kind := range []string{"tmpfs", "ext4", "xfs"} {
		t.Run(kind, func(t *testing.T) {
			dir := memoryDir(t, "")
			if kind != "tmpfs" {
				dir = labtest.Disk(t, kind, dir)
			}
			test(t, newMirror(t, dir))
		})
	}
}

func newMirror(t *testing.T, dir string) mirror {
	t.Helper()
	m := mirror{&Sender{Root: dir + "/source", Work: dir + "/work"}, t, dir + "/target"}
	m.Digest.Sample = SampleOf(time.Unix(0, 0), time.Unix(0, 0).Add(SampleCycle/2))
	must(t, errors.Join(os.Mkdir(m.Root, 0o755), os.Mkdir(m.Work, 0o700), os.Mkdir(m.target, 0o700)))
	return m
}

func (m mirror) live() (sent int64) {
	m.t.Helper()
	must(m.t, m.Flush())
	must(m.t, Pipe(m.t.Context(), m.target, 0, func(w io.Writer) error {
		cost, err := m.Send(m.t.Context(), w)
		sent = cost.Sent
		return err
	}))
	return sent
}

// capture makes a last pass, and checks its result. It calls thawed before the pass is sent.
func (m mirror) capture(thawed func(*Capture)) {
	m.t.Helper()
	var c Capture
	defer c.Discard()
	must(m.t, c.Take(m.t.Context(), m.Sender))
	must(m.t, c.Verify(m.t.Context()))
	want := describe(m.t, m.Root)
	thawed(&c)
	must(m.t, Pipe(m.t.Context(), m.target, 0, c.Send))
	m.wantTree(want)
}

// wantTree checks the receiver's tree against a description, and against the sender's digest.
func (m mirror) wantTree(want map[string]string) {
	m.t.Helper()
	if diff := cmp.Diff(want, describe(m.t, filepath.Join(m.target, TreeName))); diff != "" {
		m.t.Fatal(diff)
	}
	must(m.t, Check(m.t.Context(), filepath.Join(m.target, TreeName), m.Digest))
}

// settle makes the next capture trust the times of all present files, as if timeTick had passed.
func (m mirror) settle() {
	must(m.t, m.Flush())
	if m.settled == 0 {
		return
	}
	m.settled = time.Now().UnixNano()
	for now := (unix.Timespec{}); now.Nano() <= m.settled; { // until the clock of file times has ticked
		must(m.t, unix.ClockGettime(unix.CLOCK_REALTIME_COARSE, &now))
	}
}

func writeAt(path string, data []byte, offset int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|unix.O_NOFOLLOW, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, offset)
	return errors.Join(err, f.Close())
}

// changeAtRandom makes some changes among a few names, so that they collide. Many of them fail.
func changeAtRandom(random *rand.Rand, root string, count int) {
	name := func() string {
		path := root
		for range 1 + random.IntN(3) {
			path += fmt.Sprint("/", random.IntN(3))
		}
		return path
	}
	for range count {
		path, size := name(), random.Int64N(3*bufferSize)>>random.IntN(2)>>(10*random.IntN(2))
		data := bytes.Repeat([]byte{byte(random.IntN(3))}, random.IntN(3*blockSize))
		changes := []func() error{
			func() error { return os.MkdirAll(path, 0o755) },
			func() error { return os.RemoveAll(path) },
			func() error { return os.Rename(path, name()) },
			func() error { return os.Link(path, name()) },
			func() error { return os.Symlink(fmt.Sprint("nowhere", size), path) },
			func() error { return errors.Join(os.Truncate(path, size/2), os.Truncate(path, size)) },
			func() error { return os.Lchown(path, int(size), 7) },
			func() error { return unix.Lsetxattr(path, "system.posix_acl_default", acl(), 0) },
			func() error { return unix.Lsetxattr(path, "trusted.note", []byte(path), 0) },
			func() error { return unix.Lremovexattr(path, "trusted.note") },
		}
		if i := random.IntN(2 * len(changes)); i < len(changes) {
			_ = changes[i]()
		} else {
			_ = writeAt(path, data, size)
		}
	}
}

func TestCapture_leavesTheTreeAsItWasWhenFrozen(t *testing.T) {
	onEachFileSystem(t, func(t *testing.T, m mirror) {
		fillWithEverything(t, m.Root, 3*bufferSize+17)
		random := rand.New(rand.NewPCG(1, 2))
		for round := range 60 {
			var writer sync.WaitGroup
			writer.Go(func() { changeAtRandom(random, m.Root, 40) })
			m.live()
			writer.Wait()
			if round%2 == 0 {
				m.settle()
			}
			m.capture(func(*Capture) { changeAtRandom(random, m.Root, 10) })
		}
	})
}

func TestSender_sendsOnlyChangedBlocks(t *testing.T) {
	onEachFileSystem(t, func(t *testing.T, m mirror) {
		must(t, writeAt(m.Root+"/table", bytes.Repeat([]byte("row"), 4<<20), 0))
		must(t, writeAt(m.Root+"/sparse", []byte("end"), 1<<34))
		m.live()
		for _, offset := range []int64{5, 3 << 20, 12<<20 - 1} {
			must(t, writeAt(m.Root+"/table", []byte("!"), offset))
		}
		if sent := m.live(); sent < 3*blockSize || sent > 5*blockSize {
			t.Errorf("three changed blocks have cost %d bytes", sent)
		}
	})
}

func TestCapture_noticesWritesThatLeaveNoTime(t *testing.T) {
	onEachFileSystem(t, func(t *testing.T, m mirror) {
		f, err := os.Create(m.Root + "/mapped")
		must(t, errors.Join(err, f.Truncate(blockSize)))
		memory, err := unix.Mmap(int(f.Fd()), 0, blockSize, unix.PROT_WRITE, unix.MAP_SHARED)
		must(t, errors.Join(err, f.Close()))
		defer func() { must(t, unix.Munmap(memory)) }()
		for round := range 6 {
			memory[0]++ // only the first write to a clean page changes the file's times
			if round%2 == 0 {
				m.settle()
			}
			m.capture(func(*Capture) { memory[1]++ })
		}
	})
}

func TestCapture_readsOnlyWhatItMustWhileFrozen(t *testing.T) {
	onEachFileSystem(t, func(t *testing.T, m mirror) {
		for i := range 100 {
			must(t, writeAt(fmt.Sprint(m.Root, "/", i), []byte("at rest"), 0))
		}
		m.settle()
		m.capture(func(*Capture) {})
		must(t, writeAt(m.Root+"/table", bytes.Repeat([]byte("row"), bufferSize), 0))
		m.capture(func(c *Capture) {
			most := int64(3*bufferSize + 500)
			if m.settled == 0 {
				most = 4 * bufferSize
			}
			if got := c.pass.out.position(); got > most {
				t.Errorf("the capture has %d bytes, want at most %d", got, most)
			}
			must(t, writeAt(m.Root+"/table", []byte("later"), 3*bufferSize))
			if err := c.Verify(t.Context()); !errors.Is(err, ErrChanged) {
				t.Errorf("after a write, Verify returns %v", err)
			}
		})
	})
}

func TestExtract_changesNothingThroughLinksAndDevices(t *testing.T) {
	source, outside := memoryDir(t, ""), memoryDir(t, "")
	must(t, errors.Join(writeAt(outside+"/file", []byte("theirs"), 0), os.Symlink(outside, source+"/dir"),
		os.Symlink(outside+"/file", source+"/file"), unix.Mknod(source+"/device", unix.S_IFCHR|0o666, int(unix.Mkdev(1, 3)))))
	before := describe(t, outside)
	for _, name := range []string{"dir", "file", "device"} {
		var changes bytes.Buffer
		p := new(Sender).newPass(&changes)
		p.out.bytes([]byte(changesMagic))
		if name == "dir" {
			p.record(recordOpenDir, name)
			p.record(recordRemove, "file")
		} else {
			f := &openFile{file: file{name: name}, st: unix.Stat_t{Mode: unix.S_IFREG, Size: 4}}
			f.attributes = &metadata{mode: unix.S_IFREG}
			p.sendHead(recordUpdate, f, 0)
			p.out.piece([]byte("mine"), 0)
		}
		target := memoryDir(t, "")
		must(t, errors.Join(p.out.finish(), Clone(t.Context(), source, target, 0)))
		if err := Extract(t.Context(), &changes, target, 0); err == nil || ignore(err, unix.ESTALE, unix.ENOTDIR) != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if diff := cmp.Diff(before, describe(t, outside)); diff != "" {
		t.Error(diff)
	}
}

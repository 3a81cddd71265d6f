package archive

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/cespare/xxhash/v2"
	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// memoryDir returns a directory on a file system of its own, which is quick to sync.
func memoryDir(t testing.TB, options string) string {
	t.Helper()
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, options); err != nil {
		t.Skipf("this test needs root: %v", err)
	}
	t.Cleanup(func() { must(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	return dir
}

func confirmed() error { return nil }

func archiveOf(t testing.TB, root string) []byte {
	t.Helper()
	var stream bytes.Buffer
	must(t, (&Sender{Root: root}).SendLast(t.Context(), &stream, confirmed))
	return stream.Bytes()
}

// describe returns all that a copy must keep, by path. It shares no code with the package.
func describe(t testing.TB, root string) map[string]string {
	t.Helper()
	all, firstName := map[string]string{}, map[uint64]string{}
	must(t, filepath.Walk(root, func(path string, info fs.FileInfo, err error) error {
		must(t, err)
		name, st := strings.TrimPrefix(path, root), info.Sys().(*syscall.Stat_t)
		if firstName[st.Ino] == "" {
			firstName[st.Ino] = name
		}
		text := fmt.Sprintf("%o %d:%d %v device=%d is=%q", st.Mode, st.Uid, st.Gid, st.Mtim, st.Rdev, firstName[st.Ino])
		if info.Mode().IsRegular() {
			content, err := os.ReadFile(path)
			must(t, err)
			text += fmt.Sprintf(" size=%d sum=%x links=%d", st.Size, xxhash.Sum64(content), st.Nlink)
		}
		target, _ := os.Readlink(path)
		all[name] = text + " " + target
		buf := make([]byte, 4096)
		n, err := unix.Llistxattr(path, buf)
		must(t, err)
		for attr := range strings.FieldsSeq(strings.ReplaceAll(string(buf[:n]), "\x00", " ")) {
			n, err := unix.Lgetxattr(path, attr, buf)
			must(t, err)
			all[name+" "+attr] = string(buf[:n])
		}
		return nil
	}))
	return all
}

// acl returns an ACL that also lets user 77 read.
func acl() []byte {
	value := binary.LittleEndian.AppendUint32(nil, 2)
	const none = math.MaxUint32
	for _, entry := range [][3]uint32{{0x01, 7, none}, {0x02, 4, 77}, {0x04, 5, none}, {0x10, 5, none}, {0x20, 0, none}} {
		value = binary.LittleEndian.AppendUint32(value, entry[0]|entry[1]<<16)
		value = binary.LittleEndian.AppendUint32(value, entry[2])
	}
	return value
}

// fillWithEverything creates each kind of file and attribute in root.
func fillWithEverything(t testing.TB, root string, largeSize int) {
	t.Helper()
	at := func(name string) string { return filepath.Join(root, name) }
	large := make([]byte, largeSize)
	_, _ = rand.NewChaCha8([32]byte{}).Read(large)
	must(t, os.MkdirAll(at("shared/sub"), 0o755))
	for _, name := range []string{"setuid", "shared/before-acl", "\xff\xfe \n", strings.Repeat("n", 255), "no-mode"} {
		must(t, os.WriteFile(at(name), []byte(name), 0o644))
	}
	must(t, os.WriteFile(at("large"), large, 0o600))
	must(t, os.WriteFile(at("empty"), nil, 0o600))
	must(t, os.Symlink("/nowhere/\xff", at("symlink")))
	must(t, os.Symlink("shared", at("to-dir")))
	special := map[string]uint32{"fifo": unix.S_IFIFO, "socket": unix.S_IFSOCK, "null": unix.S_IFCHR, "disk": unix.S_IFBLK}
	for name, kind := range special {
		must(t, unix.Mknod(at(name), kind|0o640, int(unix.Mkdev(1, 3))))
	}
	for i, name := range []string{"setuid", "setuid", "symlink", "fifo"} {
		must(t, os.Link(at(name), at(fmt.Sprint("shared/sub/link", i))))
	}
	for i, name := range []string{".", "setuid", "symlink", "fifo", "shared"} {
		must(t, os.Lchown(at(name), 999+i, 70000+i))
		must(t, unix.Lsetxattr(at(name), "trusted.note", []byte(name+"\x00"), 0))
	}
	for name, mode := range map[string]uint32{".": 0o700, "setuid": 0o6755, "shared": 0o3777, "no-mode": 0} {
		must(t, unix.Chmod(at(name), mode))
	}
	netRaw := []byte{1, 0, 0, 2, 0, 0x20, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0}
	must(t, unix.Setxattr(at("setuid"), "security.capability", netRaw, 0))
	must(t, unix.Setxattr(at("empty"), "trusted.empty", nil, 0))
	must(t, unix.Setxattr(at("large"), "system.posix_acl_access", acl(), 0))
	must(t, unix.Setxattr(at("shared"), "system.posix_acl_default", acl(), 0))
	for i, name := range []string{"symlink", "shared", "null", "."} {
		times := []unix.Timespec{{Sec: 5}, {Sec: int64(i-1) * 1e9, Nsec: 123456789}}
		must(t, unix.UtimesNanoAt(unix.AT_FDCWD, at(name), times, unix.AT_SYMLINK_NOFOLLOW))
	}
}

func TestExtract_keepsEverything(t *testing.T) {
	source, target := memoryDir(t, ""), memoryDir(t, "")
	fillWithEverything(t, source, 3*bufferSize+17)
	must(t, os.Mkdir(source+"/many", 0o755))
	for i := range 2000 { // more than one read of the directory
		must(t, os.WriteFile(fmt.Sprint(source, "/many/", i), nil, 0o644))
	}
	must(t, unix.Setxattr(target, "system.posix_acl_default", acl(), 0))
	must(t, Extract(t.Context(), bytes.NewReader(archiveOf(t, source)), target, 0))
	if diff := cmp.Diff(describe(t, source), describe(t, filepath.Join(target, TreeName))); diff != "" {
		t.Error(diff)
	}
}

func TestExtract_keepsHoles(t *testing.T) {
	source, target := t.TempDir(), memoryDir(t, "size=1m")
	f, err := os.Create(source + "/sparse")
	must(t, err)
	_, err = f.WriteAt([]byte("middle"), 5<<20+3)
	must(t, errors.Join(err, f.Truncate(9<<20), f.Close()))
	must(t, os.WriteFile(source+"/hole", nil, 0o644))
	must(t, os.Truncate(source+"/hole", 100))
	must(t, Extract(t.Context(), bytes.NewReader(archiveOf(t, source)), target, 0))
	if diff := cmp.Diff(describe(t, source), describe(t, filepath.Join(target, TreeName))); diff != "" {
		t.Error(diff)
	}
}

func TestExtract_takesPathsLongerThanTheKernelDoes(t *testing.T) {
	source, target := memoryDir(t, ""), memoryDir(t, "")
	deep := strings.Repeat(strings.Repeat("d", 100)+"/", 200)
	from, err := os.OpenRoot(source)
	must(t, err)
	defer from.Close()
	must(t, from.MkdirAll(deep, 0o755))
	must(t, from.Symlink("bottom", deep+"link"))
	must(t, Extract(t.Context(), bytes.NewReader(archiveOf(t, source)), target, 0))
	to, err := os.OpenRoot(target)
	must(t, err)
	defer to.Close()
	if got, err := to.Readlink(TreeName + "/" + deep + "link"); got != "bottom" {
		t.Errorf("the link is %q, %v", got, err)
	}
}

func TestExtract_rejectsEveryTruncationAndChangedByte(t *testing.T) {
	source, target := memoryDir(t, ""), memoryDir(t, "")
	must(t, os.Mkdir(source+"/dir", 0o755))
	must(t, os.WriteFile(source+"/dir/file", []byte("content"), 0o644))
	must(t, os.Link(source+"/dir/file", source+"/link"))
	stream := archiveOf(t, source)
	extract := func(stream []byte) error {
		dir, err := os.MkdirTemp(target, "")
		must(t, err)
		return Extract(t.Context(), bytes.NewReader(stream), dir, 0)
	}
	must(t, extract(stream))
	for i := range stream {
		if err := extract(stream[:i]); !errors.Is(err, ErrInvalid) {
			t.Errorf("the first %d bytes: %v", i, err)
		}
		changed := bytes.Clone(stream)
		changed[i] ^= 4
		if extract(changed) == nil {
			t.Errorf("a change of byte %d was accepted", i)
		}
	}
}

func TestExtract_leavesTheReserve(t *testing.T) {
	tests := map[string]struct {
		options     string
		files, size int
	}{"bytes": {"size=4m", 1, 3 << 20}, "inodes": {"size=64m,nr_inodes=500", 600, 0}}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			source, target := memoryDir(t, ""), memoryDir(t, tc.options)
			for i := range tc.files {
				must(t, os.WriteFile(fmt.Sprint(source, "/", i), make([]byte, tc.size), 0o644))
			}
			err := Extract(t.Context(), bytes.NewReader(archiveOf(t, source)), target, 2<<20)
			var left unix.Statfs_t
			must(t, unix.Statfs(target, &left))
			if !errors.Is(err, ErrNoRoom) || left.Bavail*uint64(left.Bsize) < 2<<20 || left.Ffree == 0 {
				t.Errorf("%v; %d blocks and %d inodes are left", err, left.Bavail, left.Ffree)
			}
		})
	}
}

// changer calls change at its first write.
type changer struct{ change func() }

func (c *changer) Write(p []byte) (int, error) {
	if c.change != nil {
		c.change()
		c.change = nil
	}
	return len(p), nil
}

func TestSendLast_failsIfTheTreeChanges(t *testing.T) {
	changes := map[string]func(dir string) error{
		"content": func(dir string) error { return os.WriteFile(dir+"/file", []byte("new"), 0o644) },
		"added":   func(dir string) error { return os.Mkdir(dir+"/new", 0o755) },
		"removed": func(dir string) error { return os.Remove(dir + "/file") },
		"renamed": func(dir string) error { return os.Rename(dir+"/file", dir+"/other") },
	}
	for name, change := range changes {
		t.Run(name, func(t *testing.T) {
			dir := memoryDir(t, "")
			must(t, os.WriteFile(dir+"/file", []byte("old"), 0o644))
			for _, path := range []string{dir, dir + "/file"} { // the kernel's clock may not have moved since
				must(t, unix.UtimesNano(path, []unix.Timespec{{Sec: 1}, {Sec: 1}}))
			}
			err := (&Sender{Root: dir}).SendLast(t.Context(), &changer{func() { must(t, change(dir)) }}, confirmed)
			if !errors.Is(err, ErrChanged) {
				t.Errorf("error %v", err)
			}
		})
	}
}

func TestSendLast_leavesTheStreamIncompleteWithoutConfirmation(t *testing.T) {
	var stream bytes.Buffer
	if err := (&Sender{Root: t.TempDir()}).SendLast(t.Context(), &stream, func() error { return io.ErrClosedPipe }); err == nil {
		t.Error("Write has succeeded")
	}
	if err := Extract(t.Context(), &stream, memoryDir(t, ""), 0); !errors.Is(err, ErrInvalid) {
		t.Errorf("error %v", err)
	}
}

func TestMeasure_countsDiskSpaceOnce(t *testing.T) {
	dir := memoryDir(t, "")
	must(t, os.WriteFile(dir+"/file", make([]byte, 1<<20), 0o644))
	must(t, os.Truncate(dir+"/file", 1<<30))
	must(t, os.Link(dir+"/file", dir+"/link"))
	size, err := Measure(t.Context(), dir, func(Size) bool { return false })
	var root, link unix.Stat_t
	must(t, unix.Stat(dir, &root))
	must(t, unix.Stat(dir+"/link", &link))
	lastChange := max(root.Ctim.Nano(), link.Ctim.Nano())
	want := Size{Bytes: 1 << 20, Files: 2, LastChange: lastChange, LastEntryChange: link.Ctim.Nano(), Versions: size.Versions}
	if size != want || err != nil {
		t.Errorf("%+v, %v; want %+v", size, err, want)
	}
	if size, err := Measure(t.Context(), dir, func(Size) bool { return true }); size.Files != 1 || err != nil {
		t.Errorf("up to the first file: %+v, %v", size, err)
	}
}

// stream returns an archive with a valid checksum. Each part is a number, a string, or metadata.
func stream(parts ...any) []byte {
	var out bytes.Buffer
	e := newEncoder(&out)
	e.bytes([]byte(magic))
	for _, part := range append(parts, recordEndDir, &metadata{mode: unix.S_IFDIR | 0o755}) {
		switch part := part.(type) {
		case rune:
			e.number(uint64(part))
		case int:
			e.number(uint64(part))
		case string:
			e.text(part)
		case *metadata:
			e.metadata(part)
		}
	}
	_ = e.finish() // a buffer takes everything
	return out.Bytes()
}

// invalidStreams returns streams that try to change ../../outside, as seen from the tree, or that make no sense.
func invalidStreams() map[string][]byte {
	regular, symlink := &metadata{mode: unix.S_IFREG | 0o777}, &metadata{mode: unix.S_IFLNK | 0o777, uid: 5}
	dir := &metadata{mode: unix.S_IFDIR | 0o777}
	return map[string][]byte{
		"a path":                     stream('N', "../../outside/new", 0, regular, 0, 0),
		"the parent":                 stream('D', "..", 'E', dir),
		"no name":                    stream('D', "", 'E', dir),
		"a directory through a link": stream('N', "a", 0, symlink, "../../outside", 'D', "a", 'E', dir),
		"a file through a link":      stream('N', "a", 0, symlink, "../../outside/file", 'N', "a", 0, regular, 0, 0),
		"a file through a hard link": stream('N', "a", 1, symlink, "../../outside/file", 'L', "b", 1,
			'N', "b", 0, regular, 0, 0),
		"an unknown hard link":  stream('L', "a", 7),
		"a directory as a file": stream('N', "a", 0, dir),
		"a link as a directory": stream('D', "a", 'E', symlink),
		"data beyond the size":  stream('N', "a", 0, regular, 0, 1, 0, 1, 0),
		"an end too many":       stream('E', dir),
	}
}

// extractBeside extracts a stream, and fails the test if that changes a directory beside the destination.
func extractBeside(t *testing.T, base string, stream []byte) error {
	t.Helper()
	top, err := os.MkdirTemp(base, "")
	must(t, err)
	defer os.RemoveAll(top)
	must(t, errors.Join(os.Mkdir(top+"/outside", 0o700), os.Mkdir(top+"/staging", 0o700)))
	must(t, os.WriteFile(top+"/outside/file", []byte("untouched"), 0o600))
	before := describe(t, top+"/outside")
	err = Extract(t.Context(), bytes.NewReader(stream), top+"/staging", 0)
	if diff := cmp.Diff(before, describe(t, top+"/outside")); diff != "" {
		t.Error(diff)
	}
	if entries, _ := os.ReadDir(top); len(entries) != 2 {
		t.Errorf("beside the destination are %v", entries)
	}
	return err
}

func TestExtract_rejectsInvalidStreams(t *testing.T) {
	base := memoryDir(t, "")
	link := &metadata{mode: unix.S_IFLNK | 0o777, uid: 5, xattrs: []xattr{{"trusted.a", "b"}}}
	must(t, extractBeside(t, base, stream('K', 'N', "a", 1, link, "../../outside/file", 'L', "b", 1)))
	for name, stream := range invalidStreams() {
		if err := extractBeside(t, base, stream); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func FuzzExtract(f *testing.F) {
	source, base := memoryDir(f, ""), memoryDir(f, "size=16m")
	fillWithEverything(f, source, 10)
	f.Add(archiveOf(f, source))
	for _, stream := range invalidStreams() {
		f.Add(stream)
	}
	f.Fuzz(func(t *testing.T, stream []byte) { _ = extractBeside(t, base, stream) })
}

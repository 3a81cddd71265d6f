package faultfs

import (
	"context"
	"maps"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

var _ interface {
	fs.NodeGetattrer
	fs.NodeSetattrer
	fs.NodeLookuper
	fs.NodeReaddirer
	fs.NodeMkdirer
	fs.NodeCreater
	fs.NodeUnlinker
	fs.NodeRmdirer
	fs.NodeRenamer
	fs.NodeOpener
	fs.NodeReader
	fs.NodeWriter
	fs.NodeAllocater
	fs.NodeFsyncer
	fs.NodeFlusher
} = (*node)(nil)

func (d *Disk) mount(t testing.TB) {
	t.Helper()
	// No caching in the kernel, because a power cut changes everything.
	var never time.Duration
	server, err := fs.Mount(d.Path, d.root, &fs.Options{
		EntryTimeout: &never, AttrTimeout: &never, NegativeTimeout: &never,
		MountOptions: fuse.MountOptions{DirectMountStrict: true, DisableReadDirPlus: true, FsName: "faultfs", Name: "faultfs"},
	})
	if err != nil && os.Getenv("SKEP_TEST_STRICT") != "1" {
		t.Skipf("crash tests need FUSE (root and /dev/fuse): %v", err)
	} else if err != nil {
		t.Fatalf("crash tests need FUSE (root and /dev/fuse): %v", err)
	}
	t.Cleanup(func() {
		// Forced, in case a test has left files open.
		if err := syscall.Unmount(d.Path, syscall.MNT_FORCE|syscall.MNT_DETACH); err != nil {
			t.Errorf("unmount %s: %v", d.Path, err)
		}
		server.Wait()
	})
}

func sorted(entries map[string]*node) []string { return slices.Sorted(maps.Keys(entries)) }

func (n *node) attributes(out *fuse.Attr) {
	out.Ino, out.Size, out.Mode = n.number, uint64(len(n.data)), n.mode()
	out.Blocks = (out.Size + sector - 1) / sector
}

func (n *node) mode() uint32 {
	if n.entries != nil {
		return fuse.S_IFDIR | 0o700
	}
	return fuse.S_IFREG | 0o600
}

// child registers a node with the kernel.
func (n *node) child(ctx context.Context, c *node, out *fuse.EntryOut) *fs.Inode {
	c.attributes(&out.Attr)
	return n.NewInode(ctx, c, fs.StableAttr{Mode: c.mode(), Ino: c.number})
}

func (n *node) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	n.attributes(&out.Attr)
	return n.alive()
}

func (n *node) Setattr(_ context.Context, _ fs.FileHandle, in *fuse.SetAttrIn, out *fuse.AttrOut) syscall.Errno {
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	if size, ok := in.GetSize(); ok {
		if fault := n.operate(Resize, n.name()); fault.Errno != 0 {
			return fault.Errno
		}
		n.resize(int(size))
	}
	n.attributes(&out.Attr)
	return n.alive()
}

func (n *node) name() string {
	name, _ := n.Parent()
	return name
}

func (n *node) Lookup(ctx context.Context, name string, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	if errno := n.alive(); errno != 0 {
		return nil, errno
	}
	c := n.entries[name]
	if c == nil {
		return nil, syscall.ENOENT
	}
	return n.child(ctx, c, out), 0
}

func (n *node) Readdir(context.Context) (fs.DirStream, syscall.Errno) {
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	var list []fuse.DirEntry
	for _, name := range sorted(n.entries) {
		c := n.entries[name]
		list = append(list, fuse.DirEntry{Name: name, Ino: c.number, Mode: c.mode()})
	}
	return fs.NewListDirStream(list), n.alive()
}

func (n *node) Mkdir(ctx context.Context, name string, _ uint32, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	return n.create(ctx, name, true, out)
}

func (n *node) create(ctx context.Context, name string, folder bool, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	if fault := n.operate(Create, name); fault.Errno != 0 {
		return nil, fault.Errno
	}
	if n.entries[name] != nil {
		return nil, syscall.EEXIST
	}
	c := n.disk.newNode(folder)
	n.change(change{name: name, node: c})
	return n.child(ctx, c, out), 0
}

func (n *node) Create(ctx context.Context, name string, _, _ uint32, out *fuse.EntryOut) (*fs.Inode, fs.FileHandle, uint32, syscall.Errno) {
	inode, errno := n.create(ctx, name, false, out)
	return inode, nil, fuse.FOPEN_DIRECT_IO, errno
}

func (n *node) Unlink(_ context.Context, name string) syscall.Errno {
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	if fault := n.operate(Remove, name); fault.Errno != 0 {
		return fault.Errno
	}
	n.change(change{name: name})
	return 0
}

func (n *node) Rmdir(ctx context.Context, name string) syscall.Errno {
	n.disk.mu.Lock()
	c := n.entries[name]
	full := c != nil && len(c.entries) > 0
	n.disk.mu.Unlock()
	if full {
		return syscall.ENOTEMPTY
	}
	return n.Unlink(ctx, name)
}

// Rename only works within a directory; otherwise it would need an atomic change of two.
func (n *node) Rename(_ context.Context, name string, parent fs.InodeEmbedder, newName string, flags uint32) syscall.Errno {
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	if parent != fs.InodeEmbedder(n) || flags != 0 {
		return syscall.EXDEV
	}
	if fault := n.operate(Rename, newName); fault.Errno != 0 {
		return fault.Errno
	}
	n.change(change{name: newName, old: name, node: n.entries[name]})
	return 0
}

func (n *node) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	return nil, fuse.FOPEN_DIRECT_IO, n.alive()
}

func (n *node) Read(_ context.Context, _ fs.FileHandle, dest []byte, at int64) (fuse.ReadResult, syscall.Errno) {
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	read := 0
	if at < int64(len(n.data)) {
		read = copy(dest, n.data[at:])
	}
	return fuse.ReadResultData(dest[:read]), n.alive()
}

func (n *node) Write(_ context.Context, _ fs.FileHandle, data []byte, at int64) (uint32, syscall.Errno) {
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	fault := n.operate(Write, n.name())
	if fault.Half {
		// Partial writes end at a block boundary.
		end := (int(at) + len(data)/2) / sector * sector
		n.write(data[:max(0, end-int(at))], int(at))
	}
	if fault.Errno != 0 {
		return 0, fault.Errno
	}
	n.write(data, int(at))
	return uint32(len(data)), 0
}

func (n *node) Allocate(_ context.Context, _ fs.FileHandle, at, size uint64, mode uint32) syscall.Errno {
	const keepSize = 1
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	if mode&^keepSize != 0 {
		return syscall.EOPNOTSUPP
	}
	if fault := n.operate(Resize, n.name()); fault.Errno != 0 {
		return fault.Errno
	}
	if mode == 0 {
		n.resize(max(len(n.data), int(at+size)))
	}
	return 0
}

func (n *node) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno {
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	if n.entries != nil {
		fault := n.operate(SyncDir, n.name())
		if fault.Errno == 0 {
			n.synced, n.changes = maps.Clone(n.entries), nil
		}
		return fault.Errno
	}
	fault := n.operate(Sync, n.name())
	switch {
	case fault.Errno == 0:
		n.sync(func(int) bool { return true }, len(n.data))
	case !n.disk.off && n.alive() == 0:
		n.decay() // the next sync reports success
	}
	return fault.Errno
}

// Flush is called for each close.
func (n *node) Flush(context.Context, fs.FileHandle) syscall.Errno { return 0 }

package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// keepaliveInterval is how long the stream may be silent.
	keepaliveInterval = 5 * time.Second
	// maxOpenLinks limits the memory for files with hard links that have not all been found yet. Each takes about
	// 50 bytes.
	maxOpenLinks = 4 << 20
	// maxTrustedSize is the size in bytes above which the times of a file in a snapshot are not trusted. A write sets the
	// times when it begins, so a snapshot may have them without all of its data. Asking Btrfs about a few files is cheap.
	maxTrustedSize = 16 << 20
)

// pass compares a tree with the old index, and writes the changes and a new index.
type pass struct {
	*Sender
	out, index *encoder
	old        indexReader
	digester
	// live makes the pass leave out files that vanish.
	live bool
	// mayCache is the rest of the cacheAllowance.
	mayCache int64
	// unopened has the innermost directories of the walk. The stream enters them only if something has changed there.
	unopened []string
	links    map[inode]openLink
	lastLink uint64
	versions uint64 // the sum over all files, before they were read
	// newest is the latest change time among those files, in nanoseconds.
	newest  int64
	flushed time.Time
	buf     []byte
	sums    [sumsSize]byte
}

type inode struct{ device, number uint64 }

// openLink is a file that was written, and has more names.
type openLink struct{ number, namesLeft uint64 }

func (s *Sender) newPass(w io.Writer) *pass {
	return &pass{
		Sender: s, out: newEncoder(w), index: newEncoder(io.Discard),
		buf: make([]byte, bufferSize), links: map[inode]openLink{}, flushed: time.Now(),
		digester: digester{digest: Digest{Sample: s.Digest.Sample}}, mayCache: cacheAllowance(),
	}
}

func (p *pass) err() error { return cmp.Or(p.out.err, p.index.err, p.old.err) }

// runWithIndex is run for a pass that others will follow.
func (p *pass) runWithIndex(ctx context.Context) error {
	err := replaceIndex(p.Work, p.Reserve, func(w io.Writer) error {
		p.index = newEncoder(w)
		err := p.run(ctx)
		p.index.flush()
		return cmp.Or(err, p.index.err)
	})
	p.Digest = p.digest
	p.sent = p.versions
	p.lastChange = p.newest
	if err != nil || p.Snapshot == "" {
		return err
	}
	top := p.Snapshot
	if info, err := os.Lstat(top); err == nil && !info.IsDir() {
		top = filepath.Dir(top)
	}
	return os.Symlink(top, filepath.Join(p.Work, snapshotLink))
}

// run writes the stream without its end.
func (p *pass) run(ctx context.Context) (err error) {
	var index *os.File // nil reads as empty
	if p.Work != "" {
		index, err = os.Open(filepath.Join(p.Work, IndexName))
	}
	if ignore(err, fs.ErrNotExist) != nil {
		return err
	}
	defer index.Close()
	p.old.decoder = newDecoder(index)
	root, err := openRoot(cmp.Or(p.Snapshot, p.Root), p.buf)
	if err != nil {
		return err
	}
	defer root.close()
	p.versions = versionOf(&root.st)
	p.newest = root.st.Ctim.Nano()
	start, _ := p.old.r.Peek(1) // after an error, the receiver rejects the whole tree
	if len(start) == 0 {
		p.out.bytes([]byte(magic))
	} else {
		p.out.bytes([]byte(changesMagic))
	}
	return p.sendDir(ctx, root, len(start) > 0, 0)
}

// sendDir sends the entries of a directory. isKnown says whether the old index continues with its former entries.
func (p *pass) sendDir(ctx context.Context, dir *openFile, isKnown bool, depth int) error {
	if depth > maxDepth {
		return fmt.Errorf("directories are nested more than %d levels deep", maxDepth)
	}
	var next indexEntry
	if isKnown {
		next = p.old.entry()
	}
	for _, name := range dir.names {
		for ; next.kind != 0 && next.name < name; next = p.old.entry() {
			p.remove(next)
		}
		var old indexEntry
		if next.name == name {
			old = next
		}
		if err := p.sendEntry(ctx, file{dir.fd, name, notOpen}, old, depth); err != nil {
			return withName(name, err)
		}
		if err := cmp.Or(context.Cause(ctx), p.keepAlive()); err != nil {
			return err
		}
		if old.kind != 0 {
			next = p.old.entry()
		}
	}
	for ; next.kind != 0; next = p.old.entry() {
		p.remove(next)
	}
	p.index.number(0)
	if len(p.unopened) > 0 {
		p.unopened = p.unopened[:len(p.unopened)-1]
	} else {
		p.out.number(recordEndDir)
		p.out.metadata(dir.attributes)
	}
	return p.err()
}

// sendEntry sends one name. old is the receiver's entry of that name, or zero.
func (p *pass) sendEntry(ctx context.Context, at file, old indexEntry, depth int) error {
	var st unix.Stat_t
	if err := at.stat(&st); err != nil {
		return p.skipVanished(old, err)
	}
	p.enter(at.name, &st)
	defer p.leave(at.name)
	entry := indexEntry{kind: old.kind, name: at.name, version: versionOf(&st)}
	p.versions += entry.version
	p.newest = max(p.newest, st.Ctim.Nano())
	isSame, isDir := entry.version == old.version, kindOf(st.Mode) == unix.S_IFDIR
	if isSame && !isDir && st.Nlink == 1 {
		p.keep(old)
		return nil
	}
	isUncertain := st.Ctim.Nano() >= p.settled || (p.Snapshot != "" && st.Size > maxTrustedSize)
	if !isSame && isUncertain {
		entry.version = 0
	}
	f, err := open(at, &st, p.buf)
	if err != nil {
		return p.skipVanished(old, err)
	}
	defer f.close()
	switch {
	case !isDir:
		return p.sendFile(ctx, f, entry, old)
	case old.kind != recordDir:
		p.remove(old)
		p.record(recordDir, f.name)
	case isSame:
		p.unopened = append(p.unopened, f.name)
	default:
		p.record(recordOpenDir, f.name)
	}
	entry.kind = recordDir
	p.index.indexEntry(entry)
	return p.sendDir(ctx, f, old.kind == recordDir, depth+1)
}

// skipVanished handles an error of a file that may have been removed or replaced since it was listed.
func (p *pass) skipVanished(old indexEntry, err error) error {
	if ignore(err, unix.ENOENT, unix.ENOTDIR, unix.ELOOP, unix.EINVAL, unix.ENODATA, unix.ESTALE) != nil {
		return err
	}
	if !p.live {
		return ErrChanged
	}
	p.remove(old)
	return nil
}

// sendFile sends anything but a directory. Each pass sends all further names of a file again. So an update in place
// never changes another file that the receiver keeps.
func (p *pass) sendFile(ctx context.Context, f *openFile, entry, old indexEntry) error {
	link, isFurtherName := p.linkOf(&f.st)
	if len(p.links) > maxOpenLinks {
		return fmt.Errorf("more than %d files have hard links in other directories", maxOpenLinks)
	}
	entry.kind = recordLink
	if isFurtherName {
		p.sendLink(f, old, link)
		p.index.indexEntry(indexEntry{kind: recordLink, name: f.name})
		return nil
	}
	if kindOf(f.st.Mode) != unix.S_IFREG {
		p.remove(old)
		p.sendHead(recordFile, f, link)
		p.index.indexEntry(entry)
		return nil
	}
	if clone := p.reflinkToReceiver(f); clone != 0 {
		p.sendLink(f, old, clone)
		p.sendHead(recordUpdate, f, link)
		p.out.number(0)
		p.index.indexEntry(entry)
		return nil
	}
	entry.kind = recordFile
	hasSums := old.kind == recordFile
	if hasSums {
		p.sendHead(recordUpdate, f, link)
	} else {
		p.remove(old)
		p.sendHead(recordFile, f, link)
	}
	if entry == old && old.version != 0 {
		p.out.number(0)
		p.keep(old)
		return nil
	}
	p.index.indexEntry(entry)
	return p.sendBlocks(ctx, f, hasSums)
}

func (p *pass) sendLink(f *openFile, old indexEntry, link uint64) {
	p.remove(old)
	p.record(recordLink, f.name)
	p.out.number(link)
}

// sendHead sends the record of a file, except the pieces of a regular one.
func (p *pass) sendHead(kind uint64, f *openFile, link uint64) {
	p.record(kind, f.name)
	p.out.number(link)
	p.out.metadata(f.attributes)
	switch kindOf(f.st.Mode) {
	case unix.S_IFREG:
		p.out.number(uint64(f.st.Size))
	case unix.S_IFLNK:
		p.out.text(f.target)
	default:
		p.out.number(f.st.Rdev)
	}
}

// record begins a record in the directory that the walk is in.
func (p *pass) record(kind uint64, name string) {
	for _, dir := range p.unopened {
		p.out.number(recordOpenDir)
		p.out.text(dir)
	}
	p.unopened = p.unopened[:0]
	p.out.number(kind)
	p.out.text(name)
}

// keep copies the entry of a file into the new index.
func (p *pass) keep(old indexEntry) {
	p.index.indexEntry(old)
	if old.kind == recordFile {
		for c := p.old.chunks(true); c.offset != noChunk; c.next() {
			p.addSums(c.offset, c.sums)
		}
		p.index.number(0)
	}
}

// remove makes the receiver remove an entry, if that is not zero.
func (p *pass) remove(old indexEntry) {
	if old.kind != 0 {
		p.record(recordRemove, old.name)
		p.old.skip(old)
	}
}

// linkOf returns the number of a file with several names, or 0, and whether the file was written before.
func (p *pass) linkOf(st *unix.Stat_t) (number uint64, known bool) {
	if st.Nlink < 2 {
		return 0, false
	}
	key := inode{st.Dev, st.Ino}
	link, known := p.links[key]
	if !known {
		p.lastLink++
		link = openLink{number: p.lastLink, namesLeft: uint64(st.Nlink)}
	}
	link.namesLeft--
	if link.namesLeft == 0 {
		delete(p.links, key)
	} else {
		p.links[key] = link
	}
	return link.number, known
}

// versionOf returns a number that changes with the identity, the size and the times of a file. It leaves out the device,
// which differs in each snapshot.
func versionOf(st *unix.Stat_t) uint64 {
	return hashOf(st.Ino, uint64(st.Size), uint64(st.Mtim.Nano()), uint64(st.Ctim.Nano()))
}

func (p *pass) checkUnchanged(ctx context.Context) error {
	now, err := sumVersions(ctx, p.Root, p.keepAlive)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && now != p.versions) {
		return ErrChanged
	}
	return err
}

// sumVersions returns pass.versions for a tree. It calls afterEach for each file.
func sumVersions(ctx context.Context, tree string, afterEach func() error) (uint64, error) {
	var root unix.Stat_t
	if err := unix.Lstat(tree, &root); err != nil {
		return 0, err
	}
	sum := versionOf(&root)
	err := (&walker{visit: func(_ file, st *unix.Stat_t) error {
		sum += versionOf(st)
		return afterEach()
	}}).walk(ctx, tree)
	return sum, err
}

// keepAlive sends something if nothing may have been sent for a while. It returns the first error of the pass.
func (p *pass) keepAlive() error {
	if p.isKeepaliveDue() {
		p.out.number(recordKeepalive)
		p.flush()
	}
	return p.err()
}

func (p *pass) isKeepaliveDue() bool { return time.Since(p.flushed) > keepaliveInterval }

func (p *pass) flush() {
	p.out.flush()
	p.flushed = time.Now()
}

package archive

import (
	"archive/tar"
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"path"
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"

	"github.com/skep/skep/internal/lib/sparsetar"
)

// xattrRecord begins the records with extended attributes. The format of an export is described at exportComment.
const xattrRecord = "SCHILY.xattr."

// Owner has the first IDs of an engine's userns-remap, or zeros. Tar archives have the IDs that containers see.
type Owner struct{ RootUID, RootGID int }

// isMapped reports whether an archive can have an ID. The machine's root, which creates mount points, counts as the
// root of containers.
func isMapped(id uint32, root int) bool { return root == 0 || id == 0 || id-uint32(root) < 1<<16 }

// WriteTar writes trees as an export. A single tree is at the top of the archive. Each of several trees is in a directory
// with its name. WriteTar calls confirm after the last file. If that fails, the archive stays incomplete.
func WriteTar(ctx context.Context, w io.Writer, contents Contents, roots []string, owner Owner, confirm func() error) error {
	out, sum := bufio.NewWriterSize(w, bufferSize), xxhash.New()
	t := &tarWriter{
		Writer: sparsetar.NewWriter(io.MultiWriter(sum, out)), Owner: owner,
		links: map[inode]string{}, buf: make([]byte, bufferSize),
	}
	first, err := openRoot(roots[0], t.buf)
	if err != nil {
		return err
	}
	top := t.header(first, ".")
	first.close()
	if len(roots) > 1 { // without the present time, so that the same data gives the same archive
		top = &tar.Header{Typeflag: tar.TypeDir, Name: "./", Mode: 0o755, ModTime: top.ModTime, PAXRecords: map[string]string{}}
	}
	list, _ := json.Marshal(contents.Names) // it cannot fail
	top.PAXRecords[commentRecord] = exportComment + string(list)
	if err := t.WriteHeader(top); err != nil {
		return err
	}
	if len(contents.Anonymous) > 0 {
		list, _ = json.Marshal(contents.Anonymous)
		top.PAXRecords[commentRecord] = anonymousComment + string(list)
		if err := t.WriteHeader(top); err != nil {
			return err
		}
	}
	for i, root := range roots {
		name := "."
		if len(roots) > 1 {
			name += path.Join("/", contents.Names[i])
		}
		f, err := openRoot(root, t.buf)
		if err != nil {
			return err
		}
		clear(t.links) // each tree can be imported alone
		if err := t.writeAndClose(ctx, f, name); err != nil {
			return err
		}
	}
	if err := confirm(); err != nil {
		return err
	}
	top.PAXRecords[commentRecord] = checksumComment(sum)
	return cmp.Or(t.WriteHeader(top), t.Close(), out.Flush())
}

type tarWriter struct {
	*sparsetar.Writer
	Owner
	links map[inode]string // the first name of each file that has several
	buf   []byte
}

// write adds a file, and everything below it. Tar cannot store sockets, which have no data.
func (t *tarWriter) write(ctx context.Context, at file, name string) error {
	var st unix.Stat_t
	if err := cmp.Or(ctx.Err(), at.stat(&st)); err != nil || kindOf(st.Mode) == unix.S_IFSOCK {
		return err
	}
	f, err := open(at, &st, t.buf)
	if err != nil {
		return err
	}
	return t.writeAndClose(ctx, f, name)
}

func (t *tarWriter) writeAndClose(ctx context.Context, f *openFile, name string) (err error) {
	defer f.close()
	h := t.header(f, name)
	if !isMapped(f.attributes.uid, t.RootUID) || !isMapped(f.attributes.gid, t.RootGID) {
		return fmt.Errorf("its owner %d:%d is outside the 65,536 IDs of the engine's userns-remap; change the owner, or "+
			"copy the data by hand", f.attributes.uid, f.attributes.gid)
	}
	if name != "." {
		err = t.writeEntry(f, h)
	}
	for i := 0; i < len(f.names) && err == nil; i++ {
		err = withName(f.names[i], t.write(ctx, file{f.fd, f.names[i], notOpen}, name+"/"+f.names[i]))
	}
	return err
}

// writeEntry writes the header of a file, and the data of a regular one.
func (t *tarWriter) writeEntry(f *openFile, h *tar.Header) error {
	if h.Size-f.st.Blocks*512 >= minHole {
		extents, err := findExtents(f.fd, h.Size)
		if err != nil {
			return err
		}
		sparsetar.SetExtents(h, extents)
	}
	if err := t.WriteHeader(h); err != nil {
		return err
	}
	cache := guardCache(f)
	defer cache.close()
	for _, e := range sparsetar.Extents(h) {
		for offset := e.Offset; offset < e.End(); offset += bufferSize {
			data := t.buf[:min(bufferSize, e.End()-offset)]
			cache.beforeRead(offset)
			if err := readAt(f.fd, data, offset); err != nil {
				return err
			}
			if _, err := t.Write(data); err != nil {
				return err
			}
		}
	}
	return nil
}

// tarKinds has the kinds of files by their flags in tar. It is never changed.
var tarKinds = map[byte]uint32{
	tar.TypeDir: unix.S_IFDIR, tar.TypeReg: unix.S_IFREG, tar.TypeSymlink: unix.S_IFLNK,
	tar.TypeFifo: unix.S_IFIFO, tar.TypeChar: unix.S_IFCHR, tar.TypeBlock: unix.S_IFBLK,
}

func (t *tarWriter) header(f *openFile, name string) *tar.Header {
	h := &tar.Header{
		Format: tar.FormatPAX, Name: name, Linkname: f.target, Mode: int64(f.attributes.mode & 0o7777),
		Uid: max(int(f.attributes.uid)-t.RootUID, 0), Gid: max(int(f.attributes.gid)-t.RootGID, 0),
		ModTime:  time.Unix(f.st.Mtim.Unix()),
		Devmajor: int64(unix.Major(f.st.Rdev)), Devminor: int64(unix.Minor(f.st.Rdev)), PAXRecords: map[string]string{},
	}
	for flag, kind := range tarKinds {
		if kind == kindOf(f.attributes.mode) {
			h.Typeflag = flag
		}
	}
	for _, attr := range f.attributes.xattrs {
		if attr.name != selinuxLabel {
			h.PAXRecords[xattrRecord+attr.name] = attr.value
		}
	}
	switch key := (inode{f.st.Dev, f.st.Ino}); {
	case h.Typeflag == tar.TypeDir:
		h.Name += "/"
	case t.links[key] != "":
		h.Typeflag, h.Linkname = tar.TypeLink, t.links[key]
	case f.st.Nlink > 1:
		t.links[key] = name
	}
	if h.Typeflag == tar.TypeReg {
		h.Size = f.st.Size
	}
	return h
}

package archive

import (
	"archive/tar"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"github.com/skep/skep/internal/lib/sparsetar"
)

// maxPadding is the most bytes that may follow the end of a tar archive.
const maxPadding = 16 << 20

// Import creates the trees of an untrusted tar archive, each in the Dir of its destination, and syncs them. The archive
// may be compressed with gzip. Of an export of several volumes, each destination gets the one that its key names. Any
// other archive goes to a single destination as a whole.
func Import(ctx context.Context, r io.Reader, to map[string]Destination) error {
	var importers []*importer
	for name, d := range to {
		u, err := d.newUnpacker()
		if err != nil {
			return err
		}
		defer u.close()
		importers = append(importers, &importer{unpacker: u, name: name})
	}
	r, err := decompress(r)
	if err != nil {
		return damaged(err)
	}
	sum := xxhash.New()
	entries := sparsetar.NewReader(io.TeeReader(io.MultiReader(r, cutOff{}), sum))
	for ctx.Err() == nil {
		want := checksumComment(sum)
		h, err := entries.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return damaged(err)
		}
		for _, in := range importers {
			if err := in.add(new(*h), entries, want); err != nil {
				return err
			}
			if len(to) > 1 && in.prefix == "" {
				return invalid("the archive is no export of several volumes")
			}
		}
		if _, err := io.Copy(io.Discard, entries); err != nil {
			return damaged(err)
		}
	}
	err = ctx.Err()
	for i := 0; i < len(importers) && err == nil; i++ {
		err = importers[i].finish(r)
	}
	return err
}

func damaged(cause any) error {
	return invalid("the archive is cut or damaged, or is neither a tar nor a tar.gz file: %v", cause)
}

func invalid(format string, args ...any) error {
	return errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf(format, args...))
}

type importer struct {
	*unpacker
	name string
	// prefix is the volume's directory in the archive, with a slash at its end. It is empty for the whole archive.
	prefix string
	// needsSum is set from the first entry of an export until its checksum.
	needsSum, hasEntries, lacksRoot bool
}

// add handles one entry. wantSum is the comment that it has if it is the last one of an intact export.
func (in *importer) add(h *tar.Header, content io.Reader, wantSum string) error {
	comment := h.PAXRecords[commentRecord]
	switch list, isFirst := strings.CutPrefix(comment, exportComment); {
	case isFirst:
		var names []string
		if err := json.Unmarshal([]byte(list), &names); err != nil {
			return damaged(err)
		}
		for _, outer := range names {
			if strings.HasPrefix(in.name, outer+"/") && !slices.Contains(names, in.name) {
				return invalid("the archive has %s only as a part of %s; import that", in.name, outer)
			}
		}
		if len(names) > 1 && !slices.Contains(names, in.name) {
			return invalid("the archive has the volumes %.300s; import one of these. For another name, unpack it as "+
				"root, and import the output of tar -cC VOLUME .", strings.Join(names, ", "))
		}
		if len(names) > 1 {
			in.prefix = strings.TrimPrefix(in.name, "/") + "/"
		}
		in.needsSum = true
	case comment == wantSum:
		in.needsSum = false
		return nil
	case strings.HasPrefix(comment, sumComment):
		return damaged("its checksum is wrong")
	}
	name, isInside := strings.CutPrefix(path.Clean(h.Name)+"/", in.prefix)
	if !isInside || h.Typeflag == tar.TypeXGlobalHeader {
		return nil
	}
	h.Name, in.hasEntries = path.Clean(name), true
	if h.Typeflag == tar.TypeLink {
		h.Linkname = strings.TrimPrefix(path.Clean(h.Linkname), in.prefix)
	}
	err := in.unpackWithParents(h, content)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return damaged(err)
	}
	return withName(fmt.Sprintf("%.200s", h.Name), err)
}

// unpackWithParents also creates the directories that an archive does not list, as tar does. The root then stays as
// that of the volume.
func (in *importer) unpackWithParents(h *tar.Header, content io.Reader) error {
	err := in.unpack(h, content, nil)
	if !errors.Is(err, fs.ErrNotExist) || h.Name == "." {
		return err
	}
	parent := &tar.Header{Typeflag: tar.TypeDir, Name: path.Dir(h.Name), Mode: 0o755, ModTime: time.Now().Truncate(time.Second)}
	in.lacksRoot = in.lacksRoot || parent.Name == "."
	var st unix.Stat_t
	if parent.Name == "." && unix.Stat(in.Volume, &st) == nil {
		parent.Mode, parent.Uid, parent.Gid = int64(st.Mode), max(int(st.Uid)-in.RootUID, 0), max(int(st.Gid)-in.RootGID, 0)
	}
	return cmp.Or(in.unpackWithParents(parent, nil), in.unpack(h, content, nil))
}

// finish checks the rest of the input. Zeros in the middle of a damaged archive look like its end.
func (in *importer) finish(rest io.Reader) error {
	padding, err := io.ReadAll(io.LimitReader(rest, maxPadding))
	switch {
	case err != nil:
		return damaged(err)
	case !isZero(padding), len(padding) == maxPadding:
		return damaged("it continues after its end")
	case in.needsSum:
		return damaged("its checksum is missing")
	case !in.hasEntries:
		return damaged("it has no entries")
	}
	if in.lacksRoot && in.Warn != nil {
		if top, _ := os.ReadDir(path.Join(in.Dir, TreeName)); len(top) == 1 && top[0].IsDir() {
			in.Warn(fmt.Sprintf("all data is in the directory %.80q within the volume. If it belongs at the top, unpack "+
				"the archive as root, and import the output of tar -cC DIRECTORY .", top[0].Name()))
		}
	}
	return in.sync()
}

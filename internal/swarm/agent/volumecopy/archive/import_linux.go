package archive

import (
	"archive/tar"
	"bufio"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/containerd/errdefs"
)

// maxPadding is the most bytes that may follow the end of a tar archive.
const maxPadding = 16 << 20

// Import creates the tree of an untrusted tar archive in Dir, and syncs it. The archive may be compressed with gzip.
// Of an export of several volumes, it takes the one with this name.
func (d Destination) Import(ctx context.Context, r io.Reader, name string) error {
	u, err := d.newUnpacker()
	if err != nil {
		return err
	}
	defer u.close()
	if r, err = decompress(r); err != nil {
		return damaged(err)
	}
	sum, in := xxhash.New(), importer{unpacker: u, name: name}
	entries := tar.NewReader(io.TeeReader(io.MultiReader(r, cutOff{}), sum))
	for ctx.Err() == nil {
		want := checksumComment(sum)
		h, err := entries.Next()
		if errors.Is(err, io.EOF) {
			return in.finish(r)
		}
		if err != nil {
			return damaged(err)
		}
		if err := in.add(h, entries, want); err != nil {
			return err
		}
		if _, err := io.Copy(io.Discard, entries); err != nil {
			return damaged(err)
		}
	}
	return ctx.Err()
}

func decompress(r io.Reader) (io.Reader, error) {
	buffered := bufio.NewReaderSize(r, bufferSize)
	if start, _ := buffered.Peek(2); string(start) == "\x1f\x8b" {
		return gzip.NewReader(buffered)
	}
	return buffered, nil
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
	needsSum, hasEntries bool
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

// unpackWithParents also creates the directories that an archive does not list, as tar does.
func (in *importer) unpackWithParents(h *tar.Header, content io.Reader) error {
	err := in.unpack(h, content, nil)
	if !errors.Is(err, fs.ErrNotExist) || h.Name == "." {
		return err
	}
	parent := &tar.Header{Typeflag: tar.TypeDir, Name: path.Dir(h.Name), Mode: 0o755, ModTime: time.Now().Truncate(time.Second)}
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
	return in.sync()
}

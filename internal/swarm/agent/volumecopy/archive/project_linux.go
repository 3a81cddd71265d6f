package archive

import (
	"archive/tar"
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"path"

	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// Project brings the files of a project from an untrusted tar archive into a volume; see volumestatus.FilesSuffix.
type Project struct {
	Destination
	// OnlySupplied stages all other files without their content.
	OnlySupplied bool
}

// Stage creates the tree of an archive in Dir, and syncs it.
func (p Project) Stage(ctx context.Context, r io.Reader) error {
	u, err := p.newUnpacker()
	if err != nil {
		return err
	}
	defer u.close()
	entries := tar.NewReader(bufio.NewReaderSize(io.MultiReader(r, cutOff{}), bufferSize))
	for {
		h, err := entries.Next()
		if errors.Is(err, io.EOF) {
			return u.sync()
		}
		if err != nil {
			return invalid("read the archive: %v", err)
		}
		if err := p.stageEntry(ctx, u, h, entries); err != nil {
			return fmt.Errorf("%.200q: %w", h.Name, err)
		}
	}
}

func (p Project) stageEntry(ctx context.Context, u *unpacker, h *tar.Header, content io.Reader) error {
	if h.Typeflag != tar.TypeDir && h.Typeflag != tar.TypeReg && h.Typeflag != tar.TypeSymlink {
		return invalid("it is no directory, regular file or symbolic link")
	}
	isSupplied := h.PAXRecords[volumestatus.SuppliedRecord] == "1"
	if p.OnlySupplied && !isSupplied {
		h.Size = 0
	}
	h.PAXRecords = nil // a project brings no extended attributes
	return u.unpack(h, content, func(f file) error {
		if isSupplied {
			return markFile(ctx, f, path.Clean(h.Name), false)
		}
		if !p.OnlySupplied && h.Typeflag == tar.TypeReg {
			_ = markFile(ctx, f, path.Clean(h.Name), true) // without a mark, it is never replaced
		}
		return nil
	})
}

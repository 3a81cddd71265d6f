package archive

import (
	"archive/tar"
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/lib/sparsetar"
	"github.com/skep/skep/internal/lib/words"
)

// maxLostLinks limits the hard links in a Selection whose first name is outside of it.
const maxLostLinks = 100_000

// Selection is a part of an export.
type Selection struct {
	// Volume is a name of the export, or a path inside of one.
	Volume string
	// Paths are clean, and relative to Volume. Without any, all of Volume is selected.
	Paths []string
}

// Select writes a part of an export as a tar archive, with names that are relative to the volume. A whole volume becomes an
// export again. Some paths become a plain archive without their parents, so that unpacking it changes nothing else.
//
// open returns the export from its beginning. Select reads only as far as it must. It opens the export a second time if a
// selected file is a hard link to one that is not selected. After an error, the archive lacks its end.
func Select(to io.Writer, s Selection, open func() io.ReadCloser) error {
	out := bufio.NewWriterSize(to, 256<<10)
	sum := xxhash.New()
	c := &selector{Selection: s, out: sparsetar.NewWriter(io.MultiWriter(sum, out)), lostLinks: map[string][]string{}}
	c.unseen = slices.Clone(s.Paths)
	if len(s.Paths) == 0 {
		c.Paths = []string{"."}
		c.unseen = []string{"."}
	}
	if err := c.read(open, c.copySelected); err != nil {
		return err
	}
	if len(c.unseen) > 0 {
		return errdefs.ErrNotFound.WithMessage(fmt.Sprintf("%s has no %.200s; paths are relative to its top, and follow no links",
			s.Volume, words.List(c.unseen)))
	}
	if len(c.lostLinks) > 0 {
		if err := c.read(open, c.copyLinked); err != nil {
			return err
		}
	}
	if len(c.lostLinks) > 0 {
		return errors.New("the export has a hard link to a file that it lacks")
	}
	if c.top != nil {
		c.top.PAXRecords[commentRecord] = checksumComment(sum)
		if err := c.out.WriteHeader(c.top); err != nil {
			return err
		}
	}
	if err := c.out.Close(); err != nil {
		return err
	}
	return out.Flush()
}

type selector struct {
	Selection
	out *sparsetar.Writer
	// root is the volume's directory in the export, or ".".
	root string
	// unseen has the paths that have not come yet.
	unseen []string
	// lostLinks has the selected names of each file whose content is under another name, by that name in the export.
	lostLinks map[string][]string
	// top is the first entry of a whole volume.
	top *tar.Header
}

// read calls visit for the entries of the export, until it is done. Their names are clean.
func (c *selector) read(open func() io.ReadCloser, visit func(*tar.Header, io.Reader) (isDone bool, _ error)) error {
	in := open()
	defer in.Close()
	entries := sparsetar.NewReader(bufio.NewReaderSize(in, 256<<10))
	for isFirst := true; ; isFirst = false {
		h, err := entries.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if isFirst {
			if err := c.findRoot(h); err != nil {
				return err
			}
		}
		h.Name = path.Clean(h.Name)
		if h.Name == "." && !isFirst { // it only has a comment
			continue
		}
		if isDone, err := visit(h, entries); isDone || err != nil {
			return err
		}
	}
}

// findRoot sets root from the first entry of the export.
func (c *selector) findRoot(first *tar.Header) error {
	var names []string
	if err := json.Unmarshal([]byte(strings.TrimPrefix(first.PAXRecords[commentRecord], exportComment)), &names); err != nil {
		return errors.New("the archive is no export")
	}
	i := slices.IndexFunc(names, func(outer string) bool { return strings.HasPrefix(c.Volume+"/", outer+"/") })
	if i < 0 {
		return fmt.Errorf("the archive lacks %s", c.Volume)
	}
	c.root = path.Join(".", c.Volume)
	if len(names) == 1 {
		c.root = path.Join(".", strings.TrimPrefix(c.Volume, names[i]))
	}
	return nil
}

// relative returns the name of an entry within a directory, if it is that directory or inside of it.
func relative(name, dir string) (_ string, isInside bool) {
	if dir == "." {
		return name, true
	}
	if name == dir {
		return ".", true
	}
	return strings.CutPrefix(name, dir+"/")
}

// selected returns the name that an entry of the export has in the selection.
func (c *selector) selected(entry string) (name string, isSelected bool) {
	name, isInside := relative(entry, c.root)
	return name, isInside && slices.ContainsFunc(c.Paths, func(p string) bool {
		_, isInside := relative(name, p)
		return isInside
	})
}

// copySelected is the first pass. The entries of a directory follow it, so the pass ends at the first other entry after the last path.
func (c *selector) copySelected(h *tar.Header, content io.Reader) (isDone bool, _ error) {
	name, isSelected := c.selected(h.Name)
	if !isSelected {
		return len(c.unseen) == 0, nil
	}
	c.unseen = slices.DeleteFunc(c.unseen, func(p string) bool { return p == name })
	if name == "." && h.Typeflag == tar.TypeDir {
		return false, c.writeTop(h)
	}
	if name == "." { // the volume is a file inside of a directory that was saved
		name = path.Base(h.Name)
	}
	if h.Typeflag == tar.TypeLink {
		first := path.Clean(h.Linkname)
		target, hasTarget := c.selected(first)
		if !hasTarget {
			c.lostLinks[first] = append(c.lostLinks[first], name)
			if len(c.lostLinks) > maxLostLinks {
				return false, fmt.Errorf("more than %d files are hard links to other paths; export the whole volume", maxLostLinks)
			}
			return false, nil
		}
		h.Linkname = "./" + target
	}
	return false, c.write(h, name, content)
}

// copyLinked is the second pass.
func (c *selector) copyLinked(h *tar.Header, content io.Reader) (isDone bool, _ error) {
	for i, name := range c.lostLinks[h.Name] {
		entry := *h
		if i > 0 {
			entry.Typeflag = tar.TypeLink
			entry.Linkname = "./" + c.lostLinks[h.Name][0]
			entry.Size = 0
		}
		if err := c.write(&entry, name, content); err != nil {
			return false, err
		}
	}
	delete(c.lostLinks, h.Name)
	return len(c.lostLinks) == 0, nil
}

func (c *selector) writeTop(h *tar.Header) error {
	list, _ := json.Marshal([]string{c.Volume}) // it cannot fail
	records := map[string]string{}
	maps.Copy(records, h.PAXRecords)
	records[commentRecord] = exportComment + string(list)
	h.PAXRecords = records
	h.Name = "./"
	h.Format = tar.FormatPAX
	c.top = h
	return c.out.WriteHeader(h)
}

func (c *selector) write(h *tar.Header, name string, content io.Reader) error {
	h.Name = "./" + name
	h.Format = tar.FormatPAX
	if h.Typeflag == tar.TypeDir {
		h.Name += "/"
	}
	if err := c.out.WriteHeader(h); err != nil {
		return err
	}
	_, err := io.Copy(c.out, content)
	return err
}

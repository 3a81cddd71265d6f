package imagearchive

import (
	"archive/tar"
	"encoding/json"
	"errors"
	"io"
	"path"
	"slices"
)

// Omit copies the archive of one image without its n lowest layers, and verifies nothing. It opens the archive twice,
// because the list of layers is at its end.
func Omit(dst io.Writer, open func() (io.ReadCloser, error), n int) error {
	var list [1]struct{ Layers []string }
	var needed []string // a higher layer may repeat a lower one, by its name or with a link
	err := walk(open, func(header *tar.Header, content io.Reader) error {
		if header.Name == "manifest.json" {
			return json.NewDecoder(content).Decode(&list)
		}
		if header.Typeflag == tar.TypeSymlink {
			needed = append(needed, path.Join(path.Dir(header.Name), header.Linkname))
		}
		return nil
	})
	if err != nil {
		return err
	}
	layers := list[0].Layers
	out := tar.NewWriter(dst)
	needed = append(needed, layers[min(max(n, 0), len(layers)):]...)
	err = walk(open, func(header *tar.Header, content io.Reader) error {
		if slices.Contains(layers, header.Name) && !slices.Contains(needed, header.Name) {
			return nil
		}
		if err := out.WriteHeader(header); err != nil {
			return err
		}
		_, err := io.Copy(out, content)
		return err
	})
	return errors.Join(err, out.Close())
}

// walk calls visit for each entry of an archive.
func walk(open func() (io.ReadCloser, error), visit func(*tar.Header, io.Reader) error) error {
	src, err := open()
	if err != nil {
		return err
	}
	defer src.Close()
	in := tar.NewReader(src)
	header, err := in.Next()
	for ; err == nil; header, err = in.Next() {
		if err := visit(header, in); err != nil {
			return err
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

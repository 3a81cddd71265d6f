// Package archivetest builds small archives in the formats of `docker save`, and reads them back.
package archivetest

import (
	"archive/tar"
	"bytes"
	_ "crypto/sha256" // for digest.FromString
	"fmt"
	"io"

	"github.com/opencontainers/go-digest"
)

// File is an entry of an archive: a symbolic link if Link is set.
type File struct{ Name, Content, Link string }

// Image is an image with one layer.
type Image struct{ Layer, Architecture string }

// Config returns the image's configuration.
func (i Image) Config() string {
	return fmt.Sprintf(`{"architecture":%q,"os":"linux","config":{},"rootfs":{"type":"layers","diff_ids":[%q]}}`,
		i.Architecture, digest.FromString(i.Layer))
}

// ID returns the digest of the configuration.
func (i Image) ID() string { return digest.FromString(i.Config()).String() }

// Manifest returns the image's manifest.
func (i Image) Manifest() string {
	return fmt.Sprintf(`{"schemaVersion":2,"config":{"digest":%q},"layers":[{"digest":%q}]}`, i.ID(), digest.FromString(i.Layer))
}

// Files returns the files of the OCI layout, with a manifest.json that has these tags, as JSON.
func (i Image) Files(tags string) []File {
	config, layer := Blob(i.Config()), Blob(i.Layer)
	list := fmt.Sprintf(`[{"Config":%q,"RepoTags":%s,"Layers":[%q]}]`, config.Name, tags, layer.Name)
	return []File{config, layer, Blob(i.Manifest()), {Name: "manifest.json", Content: list}}
}

// Blob returns a file that is named by its digest.
func Blob(content string) File {
	return File{Name: "blobs/sha256/" + digest.FromString(content).Encoded(), Content: content}
}

// Tar returns an archive of files.
func Tar(files ...File) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, f := range files {
		header := &tar.Header{Typeflag: tar.TypeReg, Name: f.Name, Size: int64(len(f.Content))}
		if f.Link != "" {
			header.Typeflag, header.Linkname = tar.TypeSymlink, f.Link
		}
		_ = w.WriteHeader(header) // a buffer accepts everything
		_, _ = io.WriteString(w, f.Content)
	}
	_ = w.Close()
	return b.Bytes()
}

// Read returns the contents of an archive by file name, as far as it can be read.
func Read(archive io.Reader) (map[string]string, error) {
	files := map[string]string{}
	for r := tar.NewReader(archive); ; {
		header, err := r.Next()
		if err == io.EOF {
			return files, nil
		}
		if err != nil {
			return files, err
		}
		content, err := io.ReadAll(r)
		if err != nil {
			return files, err
		}
		files[header.Name] = string(content)
	}
}

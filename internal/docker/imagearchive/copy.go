// Package imagearchive copies one image from an archive of `docker save`, and verifies it on the way.
//
// The archive is not trusted. Only files with content-addressed names are passed on. The files that
// tell an engine what to load, and under which names, are written anew at the end, and only if the
// content matches the expected digest. It reads the archives of Docker Engine 20.10 and later, with
// both image stores.
package imagearchive

import (
	"archive/tar"
	"bytes"
	_ "crypto/sha256" // for digest.SHA256
	"errors"
	"fmt"
	"io"
	"regexp"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// Want describes the image to copy.
type Want struct {
	// Digest is that of the image's configuration, manifest or index. The ID of an image is one of
	// these, depending on the engine's image store.
	Digest digest.Digest
	// Platform is the one on which the image must run.
	Platform ocispec.Platform
	// Tag is the image's only name in the new archive; "" for none.
	Tag string
	// MaxSize bounds the archive, in bytes.
	MaxSize int64
	// Omitted is how many of the lowest layers the archive may lack, because its receiver has them.
	Omitted int
}

const (
	// maxFiles bounds the entries of an archive. An image has at most 127 layers for each platform.
	maxFiles = 10_000
	// maxDocument and maxDocuments bound the JSON files that are kept in memory, each and together.
	// Registries accept manifests of up to 4 MiB.
	maxDocument  = 4 << 20
	maxDocuments = 32 << 20
)

var (
	// namedByDigest matches files that have their digest in their name: blobs of the OCI layout,
	// and configurations of engines before 25.
	namedByDigest = regexp.MustCompile(`^(?:blobs/sha256/([0-9a-f]{64})|([0-9a-f]{64})\.json)$`)
	// oldLayer matches the layers of engines before 25.
	oldLayer = regexp.MustCompile(`^[0-9a-f]{64}/layer\.tar$`)
)

// Copy reads an archive from src, and writes one with the wanted image to dst. After an error, dst
// is incomplete and has no image; the caller must abort its transfer.
func Copy(dst io.Writer, src io.Reader, want Want) error {
	out := tar.NewWriter(dst)
	limited := &io.LimitedReader{R: src, N: want.MaxSize}
	found, err := copyBlobs(out, tar.NewReader(limited))
	if limited.N <= 0 {
		return fmt.Errorf("the archive is larger than the expected %d MiB", want.MaxSize>>20)
	}
	if err != nil {
		return err
	}
	img, err := found.resolve(want)
	if err != nil {
		return err
	}
	if err := img.writeMetadata(out, want.Tag); err != nil {
		return err
	}
	return out.Close()
}

// blob is a file of an archive.
type blob struct {
	name     string
	size     int64
	document []byte // the content, if it may be JSON
}

// blobs are the files of an archive by the digests of their content.
type blobs map[digest.Digest]blob

// copyBlobs copies the files with content-addressed names, and drops all other entries. That
// includes links: engines use them for repeated layers, which resolve finds by digest.
func copyBlobs(out *tar.Writer, in *tar.Reader) (blobs, error) {
	found, copied, inMemory := blobs{}, map[string]bool{}, 0
	for range maxFiles {
		header, err := in.Next()
		if errors.Is(err, io.EOF) {
			return found, nil
		}
		if err != nil {
			return nil, fmt.Errorf("read the archive: %w", err)
		}
		named := namedByDigest.FindStringSubmatch(header.Name)
		if header.Typeflag != tar.TypeReg || named == nil && !oldLayer.MatchString(header.Name) {
			continue
		}
		if copied[header.Name] {
			return nil, fmt.Errorf("the archive has %s twice", header.Name)
		}
		copied[header.Name] = true
		sum, b, err := copyBlob(out, in, header)
		if err != nil {
			return nil, fmt.Errorf("copy %s: %w", header.Name, err)
		}
		if named != nil && sum.Encoded() != named[1]+named[2] {
			return nil, fmt.Errorf("the content of %s does not match its digest", header.Name)
		}
		if inMemory += len(b.document); inMemory > maxDocuments {
			return nil, fmt.Errorf("the archive has more than %d MiB of manifests", maxDocuments>>20)
		}
		found[sum] = b
	}
	return nil, fmt.Errorf("the archive has more than %d files", maxFiles)
}

// copyBlob copies the current file of an archive, and returns the digest of its content.
func copyBlob(out *tar.Writer, in io.Reader, header *tar.Header) (digest.Digest, blob, error) {
	b := blob{name: header.Name, size: header.Size}
	if err := writeHeader(out, b.name, b.size); err != nil {
		return "", b, err
	}
	sum := digest.SHA256.Digester()
	to := io.MultiWriter(out, sum.Hash())
	var content bytes.Buffer
	if b.size <= maxDocument {
		to = io.MultiWriter(to, &content)
	}
	if _, err := io.Copy(to, in); err != nil {
		return "", b, err
	}
	if bytes.HasPrefix(bytes.TrimSpace(content.Bytes()), []byte("{")) {
		b.document = content.Bytes()
	}
	return sum.Digest(), b, nil
}

func writeHeader(out *tar.Writer, name string, size int64) error {
	return out.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: name, Size: size, Mode: 0o644})
}

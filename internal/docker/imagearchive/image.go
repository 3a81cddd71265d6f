package imagearchive

import (
	"archive/tar"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/distribution/reference"
	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// image is a verified image of one platform.
type image struct {
	config string   // file name
	layers []string // file names
	// root is the manifest or index by which the image was found; nil if it was found by its
	// configuration.
	root *ocispec.Descriptor
}

// document has the fields of an index, a manifest and a configuration that lead to other blobs.
type document struct {
	MediaType string
	Manifests []ocispec.Descriptor // of an index
	Config    struct{ Digest digest.Digest }
	Layers    []ocispec.Descriptor // of a manifest

	ocispec.Platform // of a configuration
	RootFS           *ocispec.RootFS
}

// resolve returns the wanted image. It fails unless all its blobs are there, except for omitted layers.
func (bs blobs) resolve(want Want) (*image, error) {
	doc, err := bs.document(want.Digest)
	if err != nil {
		return nil, err
	}
	if doc.RootFS != nil {
		return bs.image(want.Digest, doc.RootFS.DiffIDs, want)
	}
	root := &ocispec.Descriptor{MediaType: doc.mediaType(), Digest: want.Digest, Size: bs[want.Digest].size}
	img, err := bs.imageOf(doc, want)
	if err != nil {
		return nil, err
	}
	img.root = root
	return img, nil
}

func (d *document) mediaType() string {
	switch {
	case d.MediaType != "":
		return d.MediaType
	case d.Manifests != nil:
		return ocispec.MediaTypeImageIndex
	}
	return ocispec.MediaTypeImageManifest
}

// imageOf returns the image of a manifest, or the best one of an index for a platform.
func (bs blobs) imageOf(doc *document, want Want) (*image, error) {
	if doc.Manifests == nil {
		layers := make([]digest.Digest, len(doc.Layers))
		for i, l := range doc.Layers {
			layers[i] = l.Digest
		}
		return bs.image(doc.Config.Digest, layers, want)
	}
	// An engine has only some of the platforms of an index.
	var refused error = &PlatformError{Want: want.Platform}
	for _, candidate := range runnable(want.Platform) {
		for _, m := range doc.Manifests {
			if m.Platform != nil && !matches(*m.Platform, candidate) {
				continue
			}
			// This ends: a document cannot contain its own digest.
			next, err := bs.document(m.Digest)
			if err != nil {
				continue
			}
			img, err := bs.imageOf(next, want)
			if err == nil {
				return img, nil
			}
			if _, other := errors.AsType[*PlatformError](err); m.Platform != nil && !other {
				refused = err
			}
		}
	}
	return nil, refused
}

// image returns the image with this configuration and these layers.
func (bs blobs) image(config digest.Digest, layers []digest.Digest, want Want) (*image, error) {
	if _, ok := bs[config]; !ok { // containerd's store exports only the manifest of an incomplete image
		return nil, errors.New("the archive has only a manifest; its engine lacks layers that a pull has skipped")
	}
	doc, err := bs.document(config)
	if err != nil {
		return nil, err
	}
	if !Runs(doc.Platform, want.Platform) {
		return nil, &PlatformError{Have: doc.Platform, Want: want.Platform}
	}
	img := &image{config: bs[config].name, layers: []string{}}
	for i, sum := range layers {
		layer, ok := bs[sum]
		if !ok && i >= want.Omitted {
			return nil, fmt.Errorf("the archive lacks layer %s", sum)
		}
		img.layers = append(img.layers, cmp.Or(layer.name, "omitted")) // Copy passes no file of that name
	}
	return img, nil
}

func (bs blobs) document(sum digest.Digest) (*document, error) {
	b, ok := bs[sum]
	if !ok {
		return nil, fmt.Errorf("the archive does not contain %s", sum)
	}
	var doc document
	if err := json.Unmarshal(b.document, &doc); err != nil {
		return nil, fmt.Errorf("decode %s: %w", sum, err)
	}
	return &doc, nil
}

// writeMetadata writes the files by which engines find the image: manifest.json for Docker's classic
// image store, and the index of the OCI layout for containerd's, which then keeps the image's ID.
func (img *image) writeMetadata(out *tar.Writer, tag string) error {
	entry := map[string]any{"Config": img.config, "Layers": img.layers}
	var annotations map[string]string
	if tag != "" {
		named, err := reference.ParseNormalizedNamed(tag)
		if err != nil {
			return err
		}
		entry["RepoTags"] = []string{tag}
		annotations = map[string]string{"io.containerd.image.name": named.String()}
	}
	if err := writeJSON(out, "manifest.json", []any{entry}); err != nil || img.root == nil {
		return err
	}
	if err := writeJSON(out, ocispec.ImageLayoutFile, ocispec.ImageLayout{Version: ocispec.ImageLayoutVersion}); err != nil {
		return err
	}
	root := *img.root
	root.Annotations = annotations
	return writeJSON(out, ocispec.ImageIndexFile, ocispec.Index{
		Versioned: specs.Versioned{SchemaVersion: 2}, MediaType: ocispec.MediaTypeImageIndex, Manifests: []ocispec.Descriptor{root},
	})
}

func writeJSON(out *tar.Writer, name string, value any) error {
	content, err := json.Marshal(value)
	if err != nil {
		return err
	}
	if err := writeHeader(out, name, int64(len(content))); err != nil {
		return err
	}
	_, err = out.Write(content)
	return err
}

// Command image packs a program for Linux and its licences into a container image, as a file for
// docker load: image [flags] PROGRAM [LICENCE...]
package main

import (
	"archive/tar"
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

// authorities are the certificates by which programs know servers on the internet.
const authorities = "/etc/ssl/certs/ca-certificates.crt"

func main() {
	arch := flag.String("arch", "amd64", "the program's `architecture`, as Go names it")
	tag := flag.String("tag", "", "`name` of the image")
	out := flag.String("o", "", "`file` to write")
	flag.Parse()
	if flag.NArg() == 0 {
		flag.Usage()
		os.Exit(2)
	}
	if err := build(flag.Arg(0), flag.Args()[1:], *arch, *tag, *out); err != nil {
		fmt.Fprintln(os.Stderr, "image:", err)
		os.Exit(1)
	}
}

func build(program string, licences []string, arch, tag, out string) error {
	ref, err := name.NewTag(tag)
	if err != nil {
		return err
	}
	files, err := layer(program, licences)
	if err != nil {
		return err
	}
	content, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(files)), nil })
	if err != nil {
		return err
	}
	image, err := mutate.AppendLayers(empty.Image, content)
	if err != nil {
		return err
	}
	config, err := image.ConfigFile()
	if err != nil {
		return err
	}
	config.OS, config.Architecture = "linux", arch
	config.Config = v1.Config{
		Entrypoint: []string{"/usr/bin/" + path.Base(program)}, Cmd: []string{"--help"},
		Env:    []string{"PATH=/usr/bin"},
		Labels: map[string]string{"org.opencontainers.image.title": path.Base(program), "org.opencontainers.image.version": ref.TagStr()},
	}
	if image, err = mutate.ConfigFile(image, config); err != nil {
		return err
	}
	return tarball.WriteToFile(out, ref, image)
}

// layer returns a tar archive of the image's files. It has no times, so that the same program
// makes the same image.
func layer(program string, licences []string) ([]byte, error) {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, dir := range []string{"tmp", "var/tmp"} {
		if err := w.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: dir + "/", Mode: 0o1777}); err != nil {
			return nil, err
		}
	}
	add := func(from, to string, mode int64) error {
		data, err := os.ReadFile(from)
		if err != nil {
			return err
		}
		if err := w.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: to, Mode: mode, Size: int64(len(data))}); err != nil {
			return err
		}
		_, err = w.Write(data)
		return err
	}
	if err := add(program, "usr/bin/"+path.Base(program), 0o755); err != nil {
		return nil, err
	}
	for _, licence := range licences {
		if err := add(licence, path.Join("usr/share/doc", path.Base(program), path.Base(licence)), 0o644); err != nil {
			return nil, err
		}
	}
	if err := add(authorities, authorities[1:], 0o644); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return archive.Bytes(), w.Close()
}

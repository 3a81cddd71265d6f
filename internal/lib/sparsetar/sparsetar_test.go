package sparsetar_test

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lib/sparsetar"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

type file struct {
	name    string
	size    int64
	extents []sparsetar.Extent
}

func files() []file {
	return []file{
		{"holes around", 1 << 20, []sparsetar.Extent{{Offset: 4096, Length: 512}, {Offset: 1 << 16, Length: 1024}}},
		{"plain", 10, []sparsetar.Extent{{Length: 10}}},
		{strings.Repeat("ü", 90), 70_001, []sparsetar.Extent{{Offset: 69_632, Length: 369}}},
		{"only a hole", 5000, nil},
	}
}

// content returns the whole file, which has an x in each byte of its extents.
func (f file) content() []byte {
	content := make([]byte, f.size)
	for _, e := range f.extents {
		copy(content[e.Offset:], bytes.Repeat([]byte("x"), int(e.Length)))
	}
	return content
}

func (f file) stored() []byte { return bytes.ReplaceAll(f.content(), []byte{0}, nil) }

func archiveOf(t testing.TB, files []file) []byte {
	t.Helper()
	var archive bytes.Buffer
	w := sparsetar.NewWriter(&archive)
	for _, f := range files {
		h := &tar.Header{Typeflag: tar.TypeReg, Name: f.name, Size: f.size, Mode: 0o600}
		sparsetar.SetExtents(h, f.extents)
		must(t, w.WriteHeader(h))
		_, err := w.Write(f.stored())
		must(t, err)
	}
	must(t, w.Close())
	return archive.Bytes()
}

func TestReader_returnsOnlyTheExtents_andSkipsWhatIsUnread(t *testing.T) {
	for _, reads := range []bool{true, false} {
		r := sparsetar.NewReader(bytes.NewReader(archiveOf(t, files())))
		for _, f := range files() {
			h, err := r.Next()
			must(t, err)
			extents := slices.DeleteFunc(sparsetar.Extents(h), func(e sparsetar.Extent) bool { return e.Length == 0 })
			if h.Name != f.name || h.Size != f.size || !slices.Equal(extents, f.extents) {
				t.Errorf("got %s of %d bytes with %v, want %v", h.Name, h.Size, extents, f)
			}
			if !reads {
				continue
			}
			if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, f.stored()) {
				t.Errorf("%s has %d bytes: %v", f.name, len(got), err)
			}
		}
		if _, err := r.Next(); !errors.Is(err, io.EOF) {
			t.Errorf("after the last file: %v", err)
		}
	}
}

func TestReader_reportsACutWithinAFile(t *testing.T) {
	archive := archiveOf(t, files())
	r := sparsetar.NewReader(bytes.NewReader(archive[:bytes.Index(archive, []byte("xxxx"))+512]))
	_, err := r.Next()
	must(t, err)
	if _, err := r.Next(); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("got %v", err)
	}
}

// Release 0.4.0 reads archives with package tar.
func TestWriter_writesWhatOtherProgramsRead(t *testing.T) {
	archive := archiveOf(t, files())
	dir := t.TempDir()
	extract := exec.CommandContext(t.Context(), "tar", "-x", "--warning=no-timestamp", "-C", dir)
	extract.Stdin = bytes.NewReader(archive)
	if out, err := extract.CombinedOutput(); err != nil || len(out) > 0 {
		t.Fatalf("tar: %v\n%s", err, out)
	}
	r := tar.NewReader(bytes.NewReader(archive))
	for _, f := range files() {
		if got, err := os.ReadFile(filepath.Join(dir, f.name)); err != nil || !bytes.Equal(got, f.content()) {
			t.Errorf("GNU tar has extracted %d bytes of %s: %v", len(got), f.name, err)
		}
		h, err := r.Next()
		must(t, err)
		if got, err := io.ReadAll(r); err != nil || h.Name != f.name || !bytes.Equal(got, f.content()) {
			t.Errorf("package tar has read %d bytes of %s: %v", len(got), h.Name, err)
		}
	}
}

func TestWriter_takesTheMostExtentsOfAHugeFile(t *testing.T) {
	h := &tar.Header{Typeflag: tar.TypeReg, Name: "huge", Size: 1 << 62}
	var extents []sparsetar.Extent
	for i := range int64(sparsetar.MaxExtents) {
		extents = append(extents, sparsetar.Extent{Offset: 1<<61 + i<<44, Length: 1 << 43})
	}
	sparsetar.SetExtents(h, extents)
	var archive bytes.Buffer
	must(t, sparsetar.NewWriter(&archive).WriteHeader(h))
	_, err := sparsetar.NewReader(&archive).Next()
	must(t, err)
}

func FuzzReader_returnsOnlyExtentsWithinTheirFile(f *testing.F) {
	f.Add(archiveOf(f, files()))
	f.Fuzz(func(t *testing.T, archive []byte) {
		r := sparsetar.NewReader(bytes.NewReader(archive))
		for h, err := r.Next(); err == nil; h, err = r.Next() {
			var end int64
			for _, e := range sparsetar.Extents(h) {
				if h.Typeflag == tar.TypeReg && (e.Offset < end || e.Length < 0 || e.End() > h.Size) {
					t.Fatalf("a file of %d bytes has the extent %v after %d", h.Size, e, end)
				}
				end = e.End()
			}
		}
	})
}

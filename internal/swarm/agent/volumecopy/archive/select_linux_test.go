package archive

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/google/go-cmp/cmp"
)

// selectFrom returns a selection of an export, and how many bytes of that export were read.
func selectFrom(export []byte, volume string, paths ...string) (selected []byte, read int64, _ error) {
	var out, consumed bytes.Buffer
	open := func() io.ReadCloser { return io.NopCloser(io.TeeReader(bytes.NewReader(export), &consumed)) }
	err := Select(&out, Selection{Volume: volume, Paths: paths}, open)
	return out.Bytes(), int64(consumed.Len()), err
}

// entriesOf returns the content of each entry of an archive, or the target of its hard link.
func entriesOf(t *testing.T, archive []byte) map[string]string {
	t.Helper()
	entries := map[string]string{}
	for r := tar.NewReader(bytes.NewReader(archive)); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return entries
		}
		must(t, err)
		content, err := io.ReadAll(r)
		must(t, err)
		entries[h.Name] = h.Linkname + string(content)
	}
}

func TestSelect_makesAnExportOfOneVolume(t *testing.T) {
	source := memoryDir(t, "")
	other := memoryDir(t, "")
	base := memoryDir(t, "")
	fillWithEverything(t, source, 3*bufferSize+17)
	want := describe(t, source)
	delete(want, "/socket")
	for volume, export := range map[string][]byte{
		"a":      exportOf(t, []string{"a"}, source),
		"/srv/b": exportOf(t, []string{"/srv/a", "/srv/b", "/srv/b2"}, other, source, other),
	} {
		selected, _, err := selectFrom(export, volume)
		must(t, err)
		got, err := imported(t, base, selected, "renamed")
		if diff := cmp.Diff(want, got); err != nil || diff != "" {
			t.Errorf("%s: %v\n%s", volume, err, diff)
		}
		if _, _, err := selectFrom(export[:len(export)/2], volume); err == nil {
			t.Errorf("%s: half of the export is enough", volume)
		}
	}
}

func TestSelect_writesOnlyTheNamedPaths(t *testing.T) {
	source := memoryDir(t, "")
	must(t, os.MkdirAll(filepath.Join(source, "docs/old"), 0o755))
	for name, content := range map[string]string{"a": "first", "docs/b": "b", "docs/old/c": "c", "docs2": "other", "z": strings.Repeat("z", 2<<20)} {
		must(t, os.WriteFile(filepath.Join(source, name), []byte(content), 0o644))
	}
	for link, target := range map[string]string{"docs/link1": "a", "docs/link2": "a", "docs/link3": "docs/b"} {
		must(t, os.Link(filepath.Join(source, target), filepath.Join(source, link)))
	}
	export := exportOf(t, []string{"/srv/x"}, source)

	selected, read, err := selectFrom(export, "/srv/x", "docs")
	must(t, err)
	want := map[string]string{
		"./docs/": "", "./docs/b": "b", "./docs/link1": "first", "./docs/link2": "./docs/link1", "./docs/link3": "./docs/b",
		"./docs/old/": "", "./docs/old/c": "c",
	}
	if diff := cmp.Diff(want, entriesOf(t, selected)); diff != "" || read > 1<<20 {
		t.Errorf("after %d bytes:\n%s", read, diff)
	}

	selected, _, err = selectFrom(export, "/srv/x/docs", "old/c")
	must(t, err)
	if diff := cmp.Diff(map[string]string{"./old/c": "c"}, entriesOf(t, selected)); diff != "" {
		t.Errorf("of a path inside of the saved one:\n%s", diff)
	}

	selected, _, err = selectFrom(export, "/srv/x", "a", "doc")
	if !errdefs.IsNotFound(err) || !strings.Contains(err.Error(), "has no doc;") || len(selected) > 0 {
		t.Errorf("got %d bytes and %v", len(selected), err)
	}
}

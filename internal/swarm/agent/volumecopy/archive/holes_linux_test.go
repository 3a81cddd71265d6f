package archive

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/skep/skep/internal/lib/sparsetar"
)

// writeSparse creates a file with a word at some offsets.
func writeSparse(t *testing.T, path string, size int64, offsets ...int64) *os.File {
	t.Helper()
	f, err := os.Create(path)
	must(t, err)
	t.Cleanup(func() { must(t, f.Close()) })
	must(t, f.Truncate(size))
	for _, offset := range offsets {
		_, err := f.WriteAt([]byte("data"), offset)
		must(t, err)
	}
	return f
}

func TestExport_costsOnlyTheDataOfASparseFile(t *testing.T) {
	const size = 1 << 40
	source := memoryDir(t, "")
	staged := memoryDir(t, "")
	offsets := []int64{0, 3 * blockSize, 1<<30 + 17, size - 4}
	writeSparse(t, filepath.Join(source, "disk"), size, offsets...)
	archive := exportOf(t, []string{"a"}, source)
	if len(archive) > 64<<10 {
		t.Fatalf("the export has %d bytes", len(archive))
	}
	must(t, Import(t.Context(), bytes.NewReader(archive), map[string]Destination{"a": {Dir: staged}}))
	f, err := os.Open(filepath.Join(staged, TreeName, "disk"))
	must(t, err)
	defer f.Close()
	for _, offset := range offsets {
		got := make([]byte, 4)
		if _, err := f.ReadAt(got, offset); err != nil || string(got) != "data" {
			t.Errorf("at %d: got %q, %v", offset, got, err)
		}
	}
	if info, err := f.Stat(); err != nil || info.Size() != size {
		t.Errorf("got %v, %v", info, err)
	}
}

func TestFindExtents_fillsTheSmallestHolesOfAFileWithTooMany(t *testing.T) {
	var offsets []int64
	for i := range int64(sparsetar.MaxExtents/2 + 1) {
		offsets = append(offsets, i<<30, i<<30+2*minHole)
	}
	size := offsets[len(offsets)-1] + 4
	f := writeSparse(t, filepath.Join(t.TempDir(), "disk"), size, offsets...)
	extents, err := findExtents(int(f.Fd()), size)
	must(t, err)
	if len(extents) != len(offsets)/2 {
		t.Fatalf("got %d extents for %d pairs of blocks", len(extents), len(offsets)/2)
	}
	for i, e := range extents {
		if e.Offset != offsets[2*i] || e.End() < offsets[2*i+1]+4 || e.End() > size {
			t.Fatalf("extent %d is %v", i, e)
		}
	}
}

package durable_test

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/skep/skep/internal/lib/durable"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// oldFile returns the path of a file that contains "old" and is alone in its directory.
func oldFile(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "state")
	must(t, os.WriteFile(path, []byte("old"), 0o600))
	must(t, os.Chmod(path, 0o640))
	return path
}

// wantOnly checks the content and the mode of a file, and that its directory contains no other.
func wantOnly(t *testing.T, path, content string, mode fs.FileMode) {
	t.Helper()
	got, err := os.ReadFile(path)
	must(t, err)
	info, err := os.Stat(path)
	must(t, err)
	if string(got) != content || info.Mode() != mode {
		t.Errorf("got %q with mode %v, want %q with mode %v", got, info.Mode(), content, mode)
	}
	entries, err := os.ReadDir(filepath.Dir(path))
	must(t, err)
	if len(entries) != 1 {
		t.Errorf("the directory contains %v, want one file", entries)
	}
}

func TestWriteFile_replacesContentAndMode(t *testing.T) {
	for _, mode := range []fs.FileMode{0o600, 0o644, 0o666} {
		path := oldFile(t)
		must(t, durable.WriteFile(path, []byte("new"), mode))
		wantOnly(t, path, "new", mode)
	}
}

func TestWrite_keepsTheOldFileIfWritingFails(t *testing.T) {
	path, broken := oldFile(t), errors.New("broken")
	err := durable.Write(path, 0o600, func(w io.Writer) error {
		_, err := io.WriteString(w, "half")
		return errors.Join(err, broken)
	})
	if !errors.Is(err, broken) {
		t.Errorf("got %v, want the error of write", err)
	}
	wantOnly(t, path, "old", 0o640)
}

func TestWriteFile_removesTheTemporaryFileIfRenamingFails(t *testing.T) {
	path := oldFile(t)
	dir := filepath.Dir(path)
	if err := durable.WriteFile(dir, []byte("new"), 0o600); err == nil {
		t.Error("a directory was replaced by a file")
	}
	entries, err := os.ReadDir(filepath.Dir(dir))
	must(t, err)
	if len(entries) != 1 {
		t.Errorf("got %v, want only the directory", entries)
	}
}

func TestSyncDir_reportsAMissingDirectory(t *testing.T) {
	err := durable.SyncDir(filepath.Join(t.TempDir(), "missing"))
	if !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v, want ErrNotExist", err)
	}
}

func TestWriteFileNoSync_overwritesWhatACrashLeft(t *testing.T) {
	path := oldFile(t)
	must(t, os.WriteFile(path+".new", []byte("half of a longer text"), 0o600))
	must(t, durable.WriteFileNoSync(path, []byte("new")))
	wantOnly(t, path, "new", 0o600)
}

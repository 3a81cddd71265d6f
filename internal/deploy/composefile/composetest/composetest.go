// Package composetest makes Compose projects for tests.
package composetest

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/skep/skep/internal/deploy/composefile"
)

// Write writes files into a new directory, and returns it. All can read them, except the one named private.
func Write(tb testing.TB, files map[string]string) string {
	tb.Helper()
	dir := tb.TempDir()
	for name, content := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
			tb.Fatal(err)
		}
		mode := os.FileMode(0o644)
		if name == "private" {
			mode = 0o600
		}
		if err := errors.Join(os.WriteFile(path, []byte(content), mode), os.Chmod(path, mode)); err != nil {
			tb.Fatal(err)
		}
	}
	return dir
}

// Load loads the project shop from files, among which is compose.yaml.
func Load(tb testing.TB, files map[string]string) (*composefile.Project, error) {
	tb.Helper()
	return composefile.Load(tb.Context(), composefile.Options{Name: "shop", Directory: Write(tb, files)})
}

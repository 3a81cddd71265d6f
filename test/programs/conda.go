package programs

import (
	"cmp"
	"os"
	"path/filepath"
	"testing"

	"github.com/skep/skep/internal/lab/labtest"
)

// Conda returns the path of a program that `scripts/setup.sh conda` installs. Without it, the test is skipped; with
// SKEP_TEST_STRICT=1 it fails.
func Conda(tb testing.TB, name string) string {
	tb.Helper()
	return labtest.Program(tb, filepath.Join(cmp.Or(os.Getenv("SKEP_CONDA"), "/var/cache/skep/conda"), "bin", name))
}

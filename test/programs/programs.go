// Package programs builds the small programs that tests on real engines need. A test package builds
// them only once, since the linker takes as much processor time as two containers.
package programs

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/skep/skep/internal/lab/labtest"
)

const (
	tiny    = "github.com/skep/skep/test/virtualengine/testdata/tiny"
	machine = "github.com/skep/skep/test/machine"
	confine = "github.com/skep/skep/test/confine"
)

// build returns the contents of the programs, by name.
var build = sync.OnceValues(func() (map[string][]byte, error) {
	dir, err := os.MkdirTemp("", "programs")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	cmd := exec.Command("go", "build", "-trimpath", "-ldflags=-s -w", "-o", dir+"/", tiny, machine, confine)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0") // static, since the image has no libc
	if out, err := cmd.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("build the programs of the tests: %w\n%s", err, out)
	}
	files := map[string][]byte{}
	for _, pkg := range []string{tiny, machine, confine} {
		name := filepath.Base(pkg)
		if files[name], err = os.ReadFile(filepath.Join(dir, name)); err != nil {
			return nil, err
		}
	}
	return files, nil
})

// Tiny returns the path of the program of test containers, in the test's directory.
func Tiny(tb testing.TB) string {
	tb.Helper()
	return install(tb, filepath.Base(tiny))
}

// LabHelper returns the path of a program for lab.Config.Exe. Everything that starts in a lab needs
// it once or twice, and it takes a tenth of the processor time of skep.
func LabHelper(tb testing.TB) string {
	tb.Helper()
	return install(tb, filepath.Base(machine))
}

func install(tb testing.TB, name string) string {
	tb.Helper()
	files, err := build()
	path := filepath.Join(tb.TempDir(), name)
	if err == nil {
		err = os.WriteFile(path, files[name], 0o755)
	}
	if err != nil {
		tb.Fatal(err)
	}
	return path
}

// TinyImage returns the path of a tar file with an image that contains Tiny as /bin/tiny, under each
// of the names.
func TinyImage(tb testing.TB, refs ...string) string {
	tb.Helper()
	files, err := build()
	path := filepath.Join(tb.TempDir(), "image.tar")
	if err == nil {
		err = labtest.SaveImage(path, map[string][]byte{"bin/tiny": files["tiny"]}, refs...)
	}
	if err != nil {
		tb.Fatal(err)
	}
	return path
}

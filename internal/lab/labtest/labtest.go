// Package labtest provides real Docker Engines for tests, in a lab that is removed when the test
// ends. It builds the skep executable that package lab uses as a helper, and skips tests where
// engines cannot run.
package labtest

import (
	"context"
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab"
)

// Skip skips the test if engines cannot run. With SKEP_TEST_STRICT=1, the test fails instead.
func Skip(tb testing.TB) {
	tb.Helper()
	err := lab.Supported()
	if err == nil {
		return
	}
	if os.Getenv("SKEP_TEST_STRICT") == "1" {
		tb.Fatalf("no real engines here: %v", err)
	}
	tb.Skipf("no real engines here: %v", err)
}

// Binary returns the path of a skep executable: $SKEP_BIN, or one built from the source tree for
// this test.
func Binary(tb testing.TB) string {
	tb.Helper()
	if path := os.Getenv("SKEP_BIN"); path != "" {
		return path
	}
	path := filepath.Join(tb.TempDir(), "skep")
	build := exec.Command("go", "build", "-o", path, "github.com/skep/skep/cmd/skep")
	if out, err := build.CombinedOutput(); err != nil {
		tb.Fatalf("build skep: %v\n%s", err, out)
	}
	return path
}

// Engine returns the path of dockerd in a version of scripts/engine.sh: 20.10, 26, 28, 29, newest or
// system. It downloads the engine if necessary. If that fails, the test is skipped; with SKEP_TEST_STRICT=1 it
// fails.
func Engine(tb testing.TB, version string) string {
	tb.Helper()
	return provide(tb, "engine.sh", "Docker Engine", version)
}

// Released returns the path of a released skep, named by its commit or tag. If this clone does not have that,
// the test is skipped; with SKEP_TEST_STRICT=1 it fails.
func Released(tb testing.TB, release string) string {
	tb.Helper()
	return provide(tb, "released.sh", "skep", release)
}

// provide runs a script of the source tree that prints the path of a program in some version.
func provide(tb testing.TB, name, program, version string) string {
	tb.Helper()
	module, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		tb.Fatalf("find the source tree: %v", err)
	}
	var complaint strings.Builder
	script := exec.Command(filepath.Join(filepath.Dir(string(module)), "scripts", name), version)
	script.Stderr = &complaint
	path, err := script.Output()
	if err != nil && os.Getenv("SKEP_TEST_STRICT") != "1" {
		tb.Skipf("no %s %s here: %v\n%s", program, version, err, complaint.String())
	}
	if err != nil {
		tb.Fatalf("%s %s: %v\n%s", program, version, err, complaint.String())
	}
	return strings.TrimSpace(string(path))
}

// New returns a lab without running machines, which is removed when the test ends. By default it has
// a unique name, so that tests can run concurrently on one host, a new directory, and Binary's
// executable.
func New(tb testing.TB, cfg lab.Config) *lab.Lab {
	tb.Helper()
	Skip(tb)
	if cfg.Exe == "" {
		cfg.Exe = Binary(tb)
	}
	if cfg.Name == "" {
		cfg.Name = "t" + strings.ToLower(rand.Text()[:7]) // letters and digits
	}
	if cfg.Dir == "" {
		// Not tb.TempDir, because the paths of unix sockets must be short.
		dir, err := os.MkdirTemp("", cfg.Name)
		if err != nil {
			tb.Fatalf("make lab directory: %v", err)
		}
		tb.Cleanup(func() { _ = os.RemoveAll(dir) }) // including files that tests have added
		cfg.Dir = dir
	}
	l, err := lab.New(cfg)
	if err != nil {
		tb.Fatalf("lab: %v", err)
	}
	tb.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
		defer cancel()
		if err := l.Down(ctx); err != nil {
			tb.Errorf("lab down: %v", err)
		}
	})
	return l
}

// NoFirewall returns flags for engines whose containers, if any, neither publish ports nor leave
// their machines. Half of the processor time of an engine's start goes into its firewall.
func NoFirewall() []string { return []string{"--iptables=false", "--ip6tables=false"} }

// Up is like New, and starts the machines n1 to n<n>.
func Up(tb testing.TB, cfg lab.Config, n int) *lab.Lab {
	tb.Helper()
	l := New(tb, cfg)
	if err := l.Up(tb.Context(), n); err != nil {
		tb.Fatalf("lab up: %v", err)
	}
	return l
}

// ImageTar calls [SaveImage] for a file in the test's directory, and returns its path.
func ImageTar(tb testing.TB, ref string, files map[string][]byte) string {
	tb.Helper()
	path := filepath.Join(tb.TempDir(), "image.tar")
	if err := SaveImage(path, files, ref); err != nil {
		tb.Fatal(err)
	}
	return path
}

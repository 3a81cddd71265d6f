package labswarm

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/skep/skep/bench/process"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/test/registry"
)

// The program of the demo, and the images of Config.Hello. The program serves HTTP on port 80, and exits on SIGTERM.
const (
	HelloPackage = "demo/hello"
	Program      = "/hello"
	Image        = "hello:1"
	NextImage    = "hello:2"
)

// Build returns a static executable of a package of skep's source tree.
func (s *Swarm) Build(ctx context.Context, pkg string) ([]byte, error) {
	exe := filepath.Join(s.env.Dir, filepath.Base(pkg))
	build := exec.CommandContext(ctx, "go", "build", "-ldflags=-s -w", "-o", exe, "./"+pkg)
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if _, err := process.Run(build); err != nil {
		return nil, fmt.Errorf("build the program of the containers, which needs Go and skep's source tree: %w", err)
	}
	return os.ReadFile(exe)
}

// LoadProgram gives all engines images that have the executable of a package at an absolute path.
func (s *Swarm) LoadProgram(ctx context.Context, pkg, path string, images ...string) error {
	exe, err := s.Build(ctx, pkg)
	if err != nil {
		return err
	}
	archive := filepath.Join(s.dir, "image.tar")
	if err := labtest.SaveImage(archive, map[string][]byte{path[1:]: exe}, images...); err != nil {
		return err
	}
	return s.Lab.Load(ctx, archive)
}

// HelloLayer returns a layer with Program, for the registry.
func (s *Swarm) HelloLayer(ctx context.Context) (registry.Layer, error) {
	exe, err := s.Build(ctx, HelloPackage)
	if err != nil {
		return registry.Layer{}, err
	}
	return registry.NewLayer(Program[1:], exe)
}

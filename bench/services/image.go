package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/skep/skep/internal/lab/labtest"
)

// The image of the tasks: its program exits on SIGTERM.
const (
	image   = "hello:1"
	another = "hello:2"
	program = "/hello"
)

// saveImages writes both images to a file and returns its path.
func saveImages(ctx context.Context, dir string) (string, error) {
	exe, tar := filepath.Join(dir, "hello"), filepath.Join(dir, "hello.tar")
	build := exec.CommandContext(ctx, "go", "build", "-o", exe, "./demo/hello")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build the program of the tasks: %w\n%s", err, out)
	}
	text, err := os.ReadFile(exe)
	if err != nil {
		return "", err
	}
	return tar, labtest.SaveImage(tar, map[string][]byte{program[1:]: text}, image, another)
}

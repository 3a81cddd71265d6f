// Command overlay writes the changed files of Go's runtime that the package repeatable needs into a folder,
// with a file overlay.json for go test -overlay. It never changes the toolchain. Run it in the module's root:
//
//	go run ./internal/testing/repeatable/overlay bin/overlay
package main

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/skep/skep/internal/lib/durable"
)

//go:embed runtime.go.txt
var runtimeAddition string

// toolchain has the folders that go env reports.
type toolchain struct{ GOROOT, GOMODCACHE string }

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: overlay FOLDER")
		os.Exit(2)
	}
	if err := run(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "overlay:", err)
		os.Exit(1)
	}
}

func run(dir string) error {
	// go run puts its own toolchain first in PATH.
	out, err := exec.Command("go", "env", "-json", "GOROOT", "GOMODCACHE").Output()
	if err != nil {
		return fmt.Errorf("run go env: %w", err)
	}
	var tools toolchain
	if err := json.Unmarshal(out, &tools); err != nil {
		return fmt.Errorf("read the output of go env: %w", err)
	}
	if strings.HasPrefix(tools.GOROOT, tools.GOMODCACHE+string(filepath.Separator)) {
		fmt.Fprintf(os.Stderr, "overlay: a seed will give only nearly the same run, since Go allows no overlay "+
			"for a toolchain in the module cache (%s); install that version of Go instead\n", tools.GOROOT)
		return write(dir, nil)
	}
	files, err := changedFiles(filepath.Join(tools.GOROOT, "src"))
	if err != nil {
		return err
	}
	return write(dir, files)
}

// changedFiles returns the new content of files by their paths. src has the sources of the standard library.
func changedFiles(src string) (map[string]string, error) {
	files := map[string]string{filepath.Join(src, "runtime", "seeded.go"): runtimeAddition}
	for root, edits := range map[string][]edit{src: toolchainEdits, ".": {enable}} {
		for _, e := range edits {
			path := filepath.Join(root, e.file)
			if _, ok := files[path]; !ok {
				original, err := os.ReadFile(path)
				if err != nil {
					return nil, err
				}
				files[path] = string(original)
			}
			changed, err := e.apply(files[path])
			if err != nil {
				return nil, err
			}
			files[path] = changed
		}
	}
	return files, nil
}

// write stores files and overlay.json in dir. Each is replaced at once, since another build may be reading it.
func write(dir string, files map[string]string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	replace := map[string]string{}
	for path, content := range files {
		// With the ending .go, the folder would be a package of the module.
		replace[path] = filepath.Join(dir, strings.ReplaceAll(path, string(filepath.Separator), "_")+".txt")
		if err := durable.WriteFile(replace[path], []byte(content), 0o644); err != nil {
			return err
		}
	}
	index, err := json.MarshalIndent(map[string]any{"Replace": replace}, "", "\t")
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, "overlay.json"), index, 0o644)
}

package projectpath

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// Tracked returns the files that Git tracks in the repository of a project, and their directories. It is empty outside a
// repository.
func Tracked(ctx context.Context, dir string) (map[Key]bool, error) {
	if !isInRepository(dir) {
		return nil, nil
	}
	// A repository could name any program as its monitor.
	git := exec.CommandContext(ctx, "git", "-c", "core.fsmonitor=", "ls-files", "-z", "--recurse-submodules", ":/")
	var cause strings.Builder
	git.Dir, git.Stderr = dir, &cause
	names, err := git.Output()
	if err != nil {
		return nil, fmt.Errorf("git ls-files: %w: %s", err, strings.Join(strings.Fields(cause.String()), " "))
	}
	tracked := map[Key]bool{}
	for name := range strings.SplitSeq(string(names), "\x00") {
		for name != "" && !tracked[Key(name)] {
			tracked[Key(name)] = true
			name = name[:max(0, strings.LastIndex(name, "/"))]
		}
	}
	return tracked, nil
}

func isInRepository(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, ".git"))
	return err == nil || (dir != filepath.Dir(dir) && isInRepository(filepath.Dir(dir)))
}

package projectpath

import (
	"context"
	"os/exec"
	"strings"
)

// Tracked returns the files that Git tracks in the repository of a project, and their directories. It is empty without
// Git or a repository.
func Tracked(ctx context.Context, dir string) map[Key]bool {
	// A repository could name any program as its monitor.
	git := exec.CommandContext(ctx, "git", "-c", "core.fsmonitor=", "ls-files", "-z", "--recurse-submodules", ":/")
	git.Dir = dir
	names, err := git.Output()
	if err != nil {
		return nil
	}
	tracked := map[Key]bool{}
	for name := range strings.SplitSeq(string(names), "\x00") {
		for name != "" && !tracked[Key(name)] {
			tracked[Key(name)] = true
			name = name[:max(0, strings.LastIndex(name, "/"))]
		}
	}
	return tracked
}

package repaircmd

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/skep/skep/internal/cli/command"
	"github.com/skep/skep/internal/swarm/node"
)

// defaultSwarmDir is where Docker Engine keeps its swarm, unless it has another data directory.
const defaultSwarmDir = "/var/lib/docker/swarm"

func restoreFromDocker(r node.RestoreRequest, dir, unlockKeyFile string) (string, error) {
	unlockKey, err := command.Secret("--unlock-key", "", unlockKeyFile, os.Getenv("SKEP_UNLOCK_KEY"))
	if err != nil {
		return "", err
	}
	restored, err := node.RestoreFromDocker(r, dir, unlockKey)
	if err != nil {
		return "", fmt.Errorf("restore %s: %w", dir, err)
	}
	return dockerSummary(restored, r.Dir, engineDir(dir)), nil
}

// engineDir returns the swarm directory of this machine's engine: dir, unless that is a copy.
func engineDir(dir string) string {
	if path, err := filepath.Abs(dir); err == nil {
		if _, err := os.Stat(filepath.Join(filepath.Dir(path), "containers")); err == nil {
			return path
		}
	}
	return defaultSwarmDir
}

// dockerSummary says what was restored, and what to do next, in this order. swarmDir is that of this
// machine's engine.
func dockerSummary(r *node.RestoredFromDocker, stateDir, swarmDir string) string {
	var b strings.Builder
	describeRestored(&b, &r.Restored, stateDir)
	b.WriteString("It runs no tasks.\n")
	fmt.Fprintf(&b, "The state is that of Docker manager %s: term %d, entry %d.\n", r.From, r.Term, r.Index)
	if r.Torn {
		b.WriteString("The last write to its log was incomplete, as after a power cut, and is left out.\n")
	}
	if len(r.Managers) > 1 {
		b.WriteString("If the directory of another manager has a higher term, or the same term and a higher entry,\nrestore that one instead.\n")
	}
	b.WriteString(`
Do not start Docker Engine on a former manager with its old swarm directory: it would
lead a second swarm. Next:

`)
	fmt.Fprintf(&b, "1. Start the new manager: skep daemon%s\n", stateDirFlag(stateDir))
	if !r.Here {
		fmt.Fprintf(&b, "   Workers look for it at %s, which is not its address here. Either give this\n   machine that address and restore again, or let the workers leave and join anew.\n", r.OldAddr)
	}
	if r.UnlockKey != "" {
		b.WriteString("Autolock is enabled: docker swarm unlock will ask for the unlock key of the old swarm.\n")
	}
	describeEngines(&b, r, swarmDir)
	return b.String()
}

func describeEngines(b *strings.Builder, r *node.RestoredFromDocker, swarmDir string) {
	var others strings.Builder
	for _, engine := range r.Engines {
		if engine.NodeID != r.From {
			fmt.Fprintf(&others, "     %s  %s\n", engine.Hostname, engine.Dir)
			continue
		}
		fmt.Fprintf(b, "2. Replace the swarm directory of the engine on %s, then start Docker Engine there.\n   It comes back as a worker with its old node ID.\n\n", engine.Hostname)
		fmt.Fprintf(b, "     mv %s %s.old\n     mv %s %s\n     cp -a %s.old/worker %s\n", swarmDir, swarmDir, engine.Dir, swarmDir, swarmDir, swarmDir)
	}
	if others.Len() > 0 {
		fmt.Fprintf(b, "\n3. Do the same on the other former managers. Copy these directories there first:\n\n%s", &others)
	}
}

func stateDirFlag(dir string) string {
	if dir == command.DefaultStateDir {
		return ""
	}
	return " --state-dir " + dir
}

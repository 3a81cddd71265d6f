package dockerhost

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const (
	// SwarmContext is the name of a swarm's docker context, unless the user gives it another.
	SwarmContext = "skep"
	// SwarmDescription begins the description of a context of skep install.
	SwarmDescription = "skep swarm "
	// UserDescription begins the description of a context of skep user add.
	UserDescription = "skep user "
)

// isLocalContext reports whether a context stands for this computer's own engine. The programs that run such an engine make
// their context the current one by themselves, so that is no choice of the user.
//
// Only the name decides. Any other context may lead to a swarm, even through a local socket, and even while it does not answer.
func isLocalContext(name string) bool {
	known := []string{"", defaultContext, "desktop-linux", "desktop-windows", "colima", "orbstack", "rancher-desktop", "rootless"}
	return slices.Contains(known, name) || strings.HasPrefix(name, "colima-")
}

// choose returns the context to use if neither a flag nor a variable names an API. It is "" for this machine's socket.
// hasRivals is set if the result is the only known swarm, but other contexts may lead to swarms too.
func choose(dir, current, socket string) (name string, hasRivals bool, _ error) {
	if !isLocalContext(current) {
		return current, false, nil
	}
	if isSocket(socket) {
		return "", false, nil
	}
	swarms, others, err := listContexts(dir)
	if err != nil {
		return "", false, err
	}
	switch len(swarms) {
	case 0:
		return current, false, nil
	case 1:
		return swarms[0], len(others) > 0, nil
	}
	return "", false, fmt.Errorf("the docker contexts %s lead to swarms, and none of them is chosen: add --context NAME, "+
		"or remove one that you no longer need with docker context rm NAME", strings.Join(swarms, ", "))
}

// listContexts returns the sorted names of the contexts that are known to lead to a swarm, and those of all others that are not
// local.
func listContexts(dir string) (swarms, others []string, _ error) {
	root := filepath.Join(dir, "contexts", "meta")
	entries, err := os.ReadDir(root)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil, nil
	}
	if err != nil {
		return nil, nil, fmt.Errorf("list the docker contexts: %w", err)
	}
	for _, entry := range entries {
		var file contextFile
		err := readJSON(filepath.Join(root, entry.Name(), "meta.json"), &file)
		switch {
		case !entry.IsDir(), errors.Is(err, fs.ErrNotExist):
		case err != nil:
			return nil, nil, fmt.Errorf("list the docker contexts: %w; name one with --context", err)
		case file.leadsToSwarm():
			swarms = append(swarms, file.Name)
		case !isLocalContext(file.Name):
			others = append(others, file.Name)
		}
	}
	slices.Sort(swarms)
	return swarms, others, nil
}

func (f contextFile) leadsToSwarm() bool {
	description := f.Metadata.Description
	return f.Name == SwarmContext || strings.HasPrefix(description, SwarmDescription) || strings.HasPrefix(description, UserDescription)
}

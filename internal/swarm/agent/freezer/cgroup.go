package freezer

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/skep/skep/internal/lib/backoff"
)

const cgroupRoot = "/sys/fs/cgroup"

// cgroup is the freezer of a cgroup, in version 1 or 2.
type cgroup struct {
	// Control is the file that takes the value Frozen or Thawed.
	Control, Frozen, Thawed string
	// Status is the file that contains the text Done once all processes have stopped.
	Status, Done string
}

// cgroupOf returns the cgroup that is named after a container. Its main process may be in one further down.
func cgroupOf(c Container) (cgroup, error) {
	table, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", c.PID))
	if err != nil {
		return cgroup{}, err
	}
	paths := map[string]string{} // by controller
	for line := range strings.Lines(string(table)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if above, rest, found := strings.Cut(fields[len(fields)-1], c.ID); found && len(fields) == 3 {
			suffix, _, _ := strings.Cut(rest, "/")
			paths[fields[1]] = above + c.ID + suffix
		}
	}
	if path := paths["freezer"]; path != "" {
		state := cgroupRoot + "/freezer" + path + "/freezer.state"
		return cgroup{Control: state, Frozen: "FROZEN", Thawed: "THAWED", Status: state, Done: "FROZEN"}, nil
	}
	for _, mount := range []string{cgroupRoot, cgroupRoot + "/unified"} {
		file := mount + paths[""] + "/cgroup."
		if _, err := os.Stat(file + "freeze"); err == nil && paths[""] != "" {
			return cgroup{Control: file + "freeze", Frozen: "1", Thawed: "0", Status: file + "events", Done: "frozen 1"}, nil
		}
	}
	return cgroup{}, errors.New("skep daemon does not see its cgroup")
}

// freeze blocks until all processes have stopped. Version 1 may miss one that forks meanwhile, so it asks repeatedly.
func (g cgroup) freeze(ctx context.Context) error {
	for {
		if err := g.set(g.Frozen); err != nil || g.isFrozen() {
			return err
		}
		if err := backoff.Sleep(ctx, time.Millisecond); err != nil {
			return err
		}
		if _, err := os.Stat(g.Control); err != nil {
			return err
		}
	}
}

func (g cgroup) isFrozen() bool {
	status, _ := os.ReadFile(g.Status) // it is gone if the container has ended
	return strings.Contains(string(status), g.Done)
}

// set writes the control file. It does nothing if the container has ended.
func (g cgroup) set(value string) error {
	if err := os.WriteFile(g.Control, []byte(value), 0); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

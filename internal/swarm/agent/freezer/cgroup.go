package freezer

import (
	"cmp"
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

// freeze blocks until all processes have stopped. With version 1, a process that executes a program may wait forever
// for its own frozen threads. So each attempt that fails ends with a thaw, and the next one may take twice as long.
func (g cgroup) freeze(ctx context.Context) error {
	const poll, firstAttempt = time.Millisecond, 20 * time.Millisecond
	for attempt := firstAttempt; ; attempt *= 2 {
		err := g.set(g.Frozen)
		for began := time.Now(); err == nil && time.Since(began) < attempt; err = backoff.Sleep(ctx, poll) {
			if g.isFrozen() {
				return nil
			}
		}
		_, gone := os.Stat(g.Control)
		if err := cmp.Or(err, gone, g.set(g.Thawed), backoff.Sleep(ctx, firstAttempt)); err != nil {
			return err
		}
	}
}

// isThawed reports whether the freeze was ended. Unlike isFrozen, it is not affected by a process that joins the cgroup.
func (g cgroup) isThawed() bool {
	value, err := os.ReadFile(g.Control)
	return err != nil || strings.TrimSpace(string(value)) == g.Thawed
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

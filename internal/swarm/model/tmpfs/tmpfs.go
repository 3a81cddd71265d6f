// Package tmpfs reads the options of tmpfs mounts. Docker's swarm mode has only flags there, such as exec. skep adds
// the owner: [["uid", "1000"], ["gid", "1000"]]. The package is PURE.
package tmpfs

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Option is the name of an option, and its value if it has one.
type Option []string

// Parse decodes the stored form of the options, a list of lists in JSON. It does not check them.
func Parse(text string) ([]Option, error) {
	if text == "" {
		return nil, nil
	}
	var options []Option
	if err := json.Unmarshal([]byte(text), &options); err != nil {
		return nil, fmt.Errorf("tmpfs options %q are not a list of lists", text)
	}
	return options, nil
}

// Check returns an error unless tasks may have the option. It is the only check before the kernel's, so it must refuse
// dev, suid and bind, also after a comma in a value.
func (o Option) Check() error {
	if len(o) == 1 && slices.Contains([]string{"exec", "noexec", "nosuid", "nodev"}, o[0]) {
		return nil
	}
	if !o.SetsOwner() {
		return fmt.Errorf("tasks cannot have the tmpfs option %q: use uid, gid, exec, noexec, nosuid or nodev", o)
	}
	if len(o) != 2 || !isID(o[1]) {
		return fmt.Errorf("the tmpfs option %q is invalid: use a number without leading zeros, such as %s=1000", o, o[0])
	}
	return nil
}

// isID reports whether text is a user or group ID that an engine accepts. The kernel would read 0100 as octal.
func isID(text string) bool {
	id, err := strconv.ParseUint(text, 10, 31)
	return err == nil && strconv.FormatUint(id, 10) == text
}

// SetsOwner reports whether the option is uid or gid.
func (o Option) SetsOwner() bool {
	return len(o) > 0 && (o[0] == "uid" || o[0] == "gid")
}

// String returns the option in the syntax of mount(8).
func (o Option) String() string { return strings.Join(o, "=") }

// HasOwner reports whether a task has a tmpfs with uid or gid.
func HasOwner(task *swarmv1.TaskSpec) bool {
	for _, m := range task.GetContainer().GetMounts() {
		options, _ := Parse(m.GetTmpfsOptions().GetOptions()) // each node refuses options that cannot be parsed
		if m.GetType() == swarmv1.Mount_TMPFS && slices.ContainsFunc(options, Option.SetsOwner) {
			return true
		}
	}
	return false
}

package taskfiles

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"
)

// Owners maps the users and groups of a container to those of its machine. The zero value maps each to itself.
type Owners struct{ users, groups idMap }

// Remapped returns the mapping of an engine with userns-remap, which maps root to these IDs of the machine.
func Remapped(uid, gid int) Owners {
	// In a container, skep may not have these files.
	subUIDs, _ := os.ReadFile("/etc/subuid")
	subGIDs, _ := os.ReadFile("/etc/subgid")
	return Owners{users: parseIDMap(string(subUIDs), uid), groups: parseIDMap(string(subGIDs), gid)}
}

// idMap has the ranges of a machine's IDs that follow each other in a container, from 0 on. If it is nil,
// IDs are not mapped.
type idMap []idRange

type idRange struct{ first, count int }

// usualRange is the number of IDs that useradd gives to an account.
const usualRange = 65536

// parseIDMap returns the ranges of the account whose first range begins at root. subIDs has the format of
// subuid(5). Without such an account, it assumes one usual range.
func parseIDMap(subIDs string, root int) idMap {
	byAccount := map[string]idMap{}
	var found string
	for line := range strings.Lines(subIDs) {
		var r idRange
		account, numbers, _ := strings.Cut(strings.TrimSpace(line), ":")
		if _, err := fmt.Sscanf(numbers, "%d:%d", &r.first, &r.count); err != nil || strings.HasPrefix(account, "#") {
			continue
		}
		if found == "" && byAccount[account] == nil && r.first == root {
			found = account
		}
		byAccount[account] = append(byAccount[account], r)
	}
	if found == "" {
		return idMap{{root, usualRange}}
	}
	return byAccount[found]
}

// onMachine returns the machine's ID for an ID in the container. An empty id is root.
func (m idMap) onMachine(id string) (int, error) {
	n, err := strconv.ParseUint(cmp.Or(id, "0"), 10, 31)
	if err != nil {
		return 0, errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf("the owner %q is not a number", id))
	}
	rest := int(n)
	if m == nil {
		return rest, nil
	}
	for _, r := range m {
		if rest < r.count {
			return r.first + rest, nil
		}
		rest -= r.count
	}
	return 0, errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf(
		"the owner %d does not exist with the userns-remap of this node's engine: use one below %d", n, int(n)-rest))
}

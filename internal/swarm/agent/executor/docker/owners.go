package docker

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
)

// owners maps the users and groups of a container to those of its machine. The zero value maps each to itself.
type owners struct{ users, groups idMap }

// ownersOf returns the mapping that the engine gives to a container.
func (e *Executor) ownersOf(ctx context.Context, host *container.HostConfig) (owners, error) {
	if host.UsernsMode.IsHost() {
		return owners{}, nil
	}
	info, err := e.settings(ctx)
	if err != nil || !slices.Contains(info.SecurityOptions, "name=userns") {
		return owners{}, err
	}
	// The API tells the IDs of root only by the name of the engine's directory.
	var uid, gid int
	dir := info.DockerRootDir
	if _, err := fmt.Sscanf(path.Base(dir), "%d.%d", &uid, &gid); err != nil {
		return owners{}, errdefs.ErrFailedPrecondition.WithMessage(fmt.Sprintf("cannot set the owners of secrets and "+
			"configs: the engine has userns-remap, but its directory %s is not named UID.GID", dir))
	}
	// In a container, skep may not have these files.
	subUIDs, _ := os.ReadFile("/etc/subuid")
	subGIDs, _ := os.ReadFile("/etc/subgid")
	return owners{users: parseIDMap(string(subUIDs), uid), groups: parseIDMap(string(subGIDs), gid)}, nil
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

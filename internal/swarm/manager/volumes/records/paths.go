package records

import (
	"regexp"
	"slices"

	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// inodeToken matches the tokens that identify one directory. Some file systems give all directories the same token.
var inodeToken = regexp.MustCompile(`^[0-9a-f-]{8,}$`)

// OtherPaths returns the records that know a directory of a node by another path than name. token is the node's token
// for the directory. Such records exist after the directory was renamed, or if one of the paths has a symbolic link.
func OtherPaths(v *store.View, name, nodeID, token string) (others []*localvolume.Record) {
	if !localvolume.IsDirectory(name) || !inodeToken.MatchString(token) {
		return nil
	}
	for r := range All(v) {
		if r.Name != name && r.Node.ID == nodeID && r.Token == token {
			others = append(others, r)
		}
	}
	return others
}

// MayGetHome reports whether a deploy may choose the home in a record, which may be nil. That includes a home that an
// earlier deploy has reserved, if no task was ever assigned to it.
func MayGetHome(r *localvolume.Record) bool {
	return r == nil || r.NeverHadHome() || r.State == localvolume.GivenUp || IsOnlyReserved(r)
}

// IsOnlyReserved reports whether a directory has a home, but cannot have data there: no task was ever assigned to it.
func IsOnlyReserved(r *localvolume.Record) bool { return r.Reserved && !r.Created && r.Claimant == "" }

// ListsPath reports whether the user's service has the path among its data paths, and needs its home.
func (u *User) ListsPath() bool { return u.Mount.IsDataPath && u.Mount.NeedsHome }

// IsFilledByMachine reports whether the users of a data path only read it. A person or a program of the home's machine
// fills such a path, and may delete it and make it again. So any files that the home has there are the current data.
func IsFilledByMachine(users []*User) bool {
	writes := func(u *User) bool { return u.Mount.WritesAtHome() }
	return slices.ContainsFunc(users, (*User).ListsPath) && !slices.ContainsFunc(users, writes)
}

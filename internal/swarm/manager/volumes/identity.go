package volumes

import (
	"cmp"
	"regexp"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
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

// Reserve makes a node the home of a directory that its first task will create there.
func Reserve(tx *store.Tx, name string, n *swarmv1.Node) error {
	r := cmp.Or(Get(tx.View, name), &localvolume.Record{Name: name, State: localvolume.New})
	switch {
	case r.Node.ID == n.GetId():
		return nil
	case !localvolume.IsDirectory(name) || !MayGetHome(r):
		return unmet("%s has got data meanwhile; see skep volume ls, and deploy again", name)
	}
	r.Place(localvolume.NodeOf(n), false)
	r.Reserved = true
	return Put(tx, r)
}

// SetStack gives data without an owner to the stack that is about to mount it. The stack's other new data then joins it,
// whichever service starts first.
func SetStack(tx *store.Tx, name, stack string) error {
	r := Get(tx.View, name)
	if r == nil || r.Owner != "" || stack == "" {
		return nil
	}
	r.Stack = stack
	return Put(tx, r)
}

// MayGetHome reports whether a deploy may choose the home in a record, which may be nil. That includes a home that an
// earlier deploy has reserved, if no task was ever assigned to it.
func MayGetHome(r *localvolume.Record) bool {
	return r == nil || r.NeverHadHome() || r.State == localvolume.GivenUp || isOnlyReserved(r)
}

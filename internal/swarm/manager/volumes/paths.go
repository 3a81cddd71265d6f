package volumes

import (
	"slices"

	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// ListsPath reports whether the user's service has the path among its data paths, and needs its home.
func (u *User) ListsPath() bool { return u.Mount.IsDataPath && u.Mount.NeedsHome }

// IsFilledByMachine reports whether the users of a data path only read it. A person or a program of the home's machine
// fills such a path, and may delete it and make it again. So whatever the home has at the path is the current data.
func IsFilledByMachine(users []*User) bool {
	writes := func(u *User) bool { return u.Mount.WritesAtHome() }
	return slices.ContainsFunc(users, (*User).ListsPath) && !slices.ContainsFunc(users, writes)
}

// Replace stores the next version of a record. If the data has a new token at the same home, its standbys stay valid.
// old may be nil.
func Replace(tx *store.Tx, old, next *localvolume.Record) error {
	isSameHome := old != nil && old.Node.ID == next.Node.ID
	if isSameHome && next.Token != "" && next.Token != old.Token {
		if err := retokenStandbys(tx, old, next.Token); err != nil {
			return err
		}
	}
	return Put(tx, next)
}

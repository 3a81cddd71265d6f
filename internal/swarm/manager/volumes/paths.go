package volumes

import (
	"cmp"
	"context"
	"slices"

	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// ListsPath reports whether the user's service has the path among its data paths, and needs its home.
func (u *User) ListsPath() bool { return u.Mount.IsDataPath && u.Mount.NeedsHome }

// IsFilledByMachine reports whether the users of a data path only read it. A person or a program of the home's machine
// fills such a path, and may delete it and make it again. So any files that the home has there are the current data.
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

// CheckStandbyPaths returns the reason why a failover could not put the directories and files of a standby at their
// paths now, or nil.
func CheckStandbyPaths(ctx context.Context, v *store.View, engines localvolume.Engines, s *localvolume.Standby) error {
	isUpgraded := extension.CapabilitiesOf(v.Nodes.Get(s.Node.ID).GetDescription()).StackData
	for _, name := range s.Volumes() {
		if !localvolume.IsDirectory(name) || localvolume.Outermost(s.Volumes(), name) != name {
			continue
		}
		isEmpty, emptyErr := engines.IsEmpty(ctx, s.Node.ID, name)
		usage, err := engines.Usage(ctx, s.Node.ID, name, 1)
		maySetAside := isUpgraded && (s.Installing || Get(v, name).KnowsDataOn(s.Node.ID))
		switch obstacle := cmp.Or(usage.Immovable, usage.CannotReceive); {
		case emptyErr != nil, err != nil:
			return cmp.Or(emptyErr, err)
		case isUpgraded && obstacle != "":
			return unmet("no failover is possible: %s", obstacle)
		case !isUpgraded && s.Tokens[name] == localvolume.FileToken:
			return unmet("no failover is possible: skep on %s is too old for the single file %s; upgrade it", s.Node, name)
		case !isEmpty && !maySetAside:
			return unmet("no failover is possible: node %s has other files at %s; move them away", s.Node, name)
		}
	}
	return nil
}

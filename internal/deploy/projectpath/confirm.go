package projectpath

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
)

// Confirmed returns the part of a service's [Label] that the service's mounts confirm. An invalid label has no such part.
//
// A deployer can write any label, and an admin's deploy must not act on it with the admin's rights. Managers do check
// mounts: only an admin can give a service a bind mount, or change the root and that mount's place in its label.
// So a directory counts only if the service mounts it, and a root on a node only if it leads to such a directory.
// A volume must be mounted too, and be the stack's volume for that path or for one around it.
func Confirmed(stack string, spec swarm.ServiceSpec) (confirmed Layout) {
	var claimed Layout
	if claimed.Merge(spec.Labels[Label]) != nil {
		return Layout{}
	}
	mounts := cmp.Or(spec.TaskTemplate.ContainerSpec, &swarm.ContainerSpec{}).Mounts
	for key, place := range claimed.Places {
		if !slices.ContainsFunc(mounts, place.isSourceOf) || !place.suits(stack, key) {
			continue
		}
		confirmed.Add(key, place)
		if root := claimed.Root; root != nil && !place.IsVolume() && root.Place(stack, key).Source == place.Source {
			confirmed.Root = root
		}
	}
	return confirmed
}

func (p Place) isSourceOf(m mount.Mount) bool {
	return m.Source == p.Source && (p.IsVolume() || m.Type == mount.TypeBind)
}

// suits reports whether a deploy can have chosen the place for a path.
func (p Place) suits(stack string, key Key) bool {
	switch {
	case key != key.Join("."), path.IsAbs(string(key)):
		return false
	case !p.IsVolume():
		return key.MayBe(p.Source)
	case p.Node != "", p.Subpath == "..":
		return false
	case p.Source == VolumeName(stack, key):
		return p.Subpath == "" || p.Subpath == path.Base(string(key)) // a directory, or a single file
	}
	outer := Key(path.Clean(strings.TrimSuffix(string(key), p.Subpath)))
	rest, isInside := key.In(outer)
	return isInside && rest == p.Subpath && p.Source == VolumeName(stack, outer)
}

// HasDirectory reports whether a place of the layout is a path of a node.
func (l *Layout) HasDirectory() bool {
	return slices.ContainsFunc(l.Keys(), func(key Key) bool { return !l.Places[key].IsVolume() })
}

// TouchesDirectory reports whether a key is in or around one that the layout has as a path of a node.
func (l *Layout) TouchesDirectory(key Key) bool {
	for other, place := range l.Places {
		if !place.IsVolume() && (other.Contains(key) || key.Contains(other)) {
			return true
		}
	}
	return false
}

// Restored returns the [Label] for a service that goes back to a recorded spec. Data does not go back, so the label has
// what the current spec knows of the same places, and of later ones.
func Restored(stack string, recorded, current swarm.ServiceSpec) string {
	var layout Layout
	_ = layout.Merge(recorded.Labels[Label]) // an invalid label counts as empty
	now := Confirmed(stack, current)
	layout.Root = cmp.Or(now.Root, layout.Root)
	for key, place := range now.Places {
		if layout.Places[key].Source == place.Source {
			delete(layout.Places, key)
		}
		layout.Add(key, place)
	}
	return layout.String()
}

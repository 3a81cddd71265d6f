package stack

import (
	"cmp"
	"maps"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/deploy/projectpath"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// recall finds the places that earlier deploys have chosen: in the labels of the services, in the mounts of services from
// before these labels, and in the data that a removed stack has left.
func (t *translator) recall() {
	if !t.target.LikeCompose {
		return
	}
	t.recallServices()
	deployed := projectpath.Layout{Places: maps.Clone(t.before.Places)}
	for _, m := range t.paths {
		for _, v := range t.target.Data {
			_, isDeployed := t.target.Deployed[v.Owner]
			isUnused := v.Owner == t.scoped(m.service.Name) && v.Current != nil && (!isDeployed || len(v.Services) == 0)
			switch {
			case v.State == localvolume.GivenUp:
			case v.Name == projectpath.VolumeName(t.stack.Name, m.key) && !deployed.TouchesDirectory(m.key):
				claimed := t.claimed.Places[m.key] // a rollback takes a mount away, but leaves its hashes
				t.before.Add(m.key, m.inOwnVolume(projectpath.Place{
					Source: v.Name, Written: v.Owner != "" || t.isWritten(m.key), Supplied: claimed.Supplied, Seed: claimed.Seed,
				}))
			case isUnused && !isDeployed && !m.ReadOnly && t.isBestMatch(m, v.Name):
				t.before.Add(m.key, projectpath.Place{Source: v.Name, Node: v.Current.Node.Hostname, Written: true})
			case isUnused && t.before.Places[m.key].IsVolume() && !m.ReadOnly && t.isBestMatch(m, v.Name):
				t.warn("%s stays the volume %s, and not %s on %s; to use that directory, mount it by its absolute path",
					m.key, t.before.Places[m.key].Source, v.Name, v.Current.Node)
			}
		}
	}
	t.followHomes()
}

// recallServices finds the places that the deployed services have. Those with directories come first, because only an
// admin can have stored them. A deployer can have stored any other, so its volumes never take the place of a directory.
func (t *translator) recallServices() {
	var volumes projectpath.Layout
	for _, s := range sortedValues(t.target.Deployed) {
		if err := t.claimed.Merge(s.Labels[projectpath.Label]); err != nil {
			t.warn("service %s: %v; it is ignored", s.Name, err)
		}
		if confirmed := projectpath.Confirmed(t.stack.Name, s); confirmed.HasDirectory() {
			t.before.AddAll(confirmed)
		} else {
			volumes.AddAll(confirmed)
		}
	}
	for _, m := range t.paths {
		isLabeled := t.target.Deployed[t.scoped(m.service.Name)].Labels[projectpath.Label] != ""
		for _, old := range m.service.deployed().Mounts {
			if !isLabeled && old.Target == m.Target && m.key.MayBe(old.Source) {
				t.before.Add(m.key, projectpath.Place{Source: old.Source})
			}
		}
	}
	for key, place := range volumes.Places {
		if !t.before.TouchesDirectory(key) {
			t.before.Add(key, place)
		}
	}
	// Unless a directory confirms the root, new paths are in the folder of this deploy, or become volumes.
	if root := t.claimed.Root; root != nil && (root.Dir == "" || root.Node != t.target.Here.Node) {
		t.before.Root = cmp.Or(t.before.Root, &projectpath.Root{})
	}
}

// warnOfIgnoredPlace warns if a label has another place for a mounted path, and recall has not accepted it.
func (t *translator) warnOfIgnoredPlace(key projectpath.Key) {
	claimed, chosen := t.claimed.Places[key].Source, t.layout.Places[key].Source
	isGivenUp := slices.ContainsFunc(t.target.Data, func(v volumestatus.Volume) bool {
		return v.Name == claimed && v.State == localvolume.GivenUp
	})
	if !isGivenUp && !slices.Contains([]string{"", chosen, t.before.Places[key].Source}, claimed) {
		t.warn("%s is %s. A label %s says %s, which the stack's mounts do not confirm; "+
			"a deployer may have written it. Only if you know that your data is there, name that source in the file", key, chosen, projectpath.Label, claimed)
	}
}

// followHomes applies the user's word on directories. One that was given up gets a new place. If skep volume use has taken
// all directories away from the project's node, the other paths go along.
func (t *translator) followHomes() {
	var homes []string
	for _, v := range t.target.Data {
		for key, place := range t.before.Places {
			switch {
			case place.Node == "" || place.Source != v.Name:
			case v.State == localvolume.GivenUp:
				delete(t.before.Places, key)
			case v.Current != nil:
				place.Node = v.Current.Node.Hostname
				t.before.Places[key], homes = place, append(homes, place.Node)
			}
		}
	}
	root := t.before.Root
	isRoot := func(n swarm.Node) bool { return n.Description.Hostname == root.Node }
	switch {
	case root == nil || root.Node == "" || slices.Contains(homes, root.Node):
	case len(homes) > 0:
		for key, place := range t.before.Places {
			if place.Node == root.Node {
				place.Node = homes[0]
				t.before.Places[key] = place
			}
		}
		root.Node = homes[0]
	case !slices.ContainsFunc(t.target.NodeList, isRoot):
		t.before.Root = nil
	}
}

// isBestMatch reports whether a directory of a node may be the source of m, and of no mount with a longer path.
func (t *translator) isBestMatch(m *pathMount, directory string) bool {
	isLonger := func(o *pathMount) bool { return len(o.key) > len(m.key) && o.key.MayBe(directory) }
	isAbsolute := func(v types.ServiceVolumeConfig) bool { return v.Source == directory && v.Target != m.Target }
	return m.key.MayBe(directory) && !slices.ContainsFunc(t.paths, isLonger) && !slices.ContainsFunc(m.service.Volumes, isAbsolute)
}

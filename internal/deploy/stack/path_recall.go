package stack

import (
	"cmp"
	"maps"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/deploy/projectpath"
	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// recall finds the places that earlier deploys have chosen: in the labels of the services, in the mounts of services from
// before these labels, and in the data that a removed stack has left.
func (t *translator) recall() {
	if !t.target.Skep {
		return
	}
	t.recallServices()
	deployed := projectpath.Layout{Places: maps.Clone(t.before.Places)}
	for _, m := range t.paths {
		var left []string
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
				left = append(left, v.Name)
			case isUnused && t.before.Places[m.key].IsVolume() && !m.ReadOnly && t.isBestMatch(m, v.Name):
				t.warn("%s stays the volume %s, and not %s on %s; to use that directory, mount it by its absolute path",
					m.key, t.before.Places[m.key].Source, v.Name, v.Current.Node)
			}
		}
		if len(left) > 0 && deployed.Places[m.key].Source == "" {
			t.recallDirectory(m, left)
		}
	}
	t.followProject()
	t.forgetGivenUp()
}

// recallDirectory gives a path the directory that a removed service has left. There are several if the project was
// copied to another folder. Only a user knows which is current, and says so by deploying from its folder.
func (t *translator) recallDirectory(m *pathMount, left []string) {
	source := left[0]
	if here := t.target.Here.Place(t.stack.Name, m.key).Source; slices.Contains(left, here) {
		source = here
	} else if len(left) > 1 {
		m.service.refuse(m.key.String()+" has been "+words.List(left)+"; deploy from the folder with the current data, "+
			"or run skep volume give-up for the outdated path, which deletes no file", "volumes")
	}
	delete(t.before.Places, m.key) // a deployer can have made a volume for the path
	t.before.Add(m.key, projectpath.Place{Source: source, Node: t.recordOf(source).Current.Node.Hostname, Written: true})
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
	isGivenUp := t.recordOf(claimed).State == localvolume.GivenUp
	isMoved := t.before.Places[key].Node != "" && t.recordOf(claimed).Current != nil
	if !isGivenUp && !isMoved && !slices.Contains([]string{"", chosen, t.before.Places[key].Source}, claimed) {
		t.warn("%s is %s. A label %s says %s, which the stack's mounts do not confirm; "+
			"a deployer may have written it. Only if you know that your data is there, name that source in the file", key, chosen, projectpath.Label, claimed)
	}
}

// followProject gives a path its place in this folder if its data is there now. The node recognizes a directory that was
// moved or renamed. A copy counts only after skep volume use, and only while no task uses the former place.
func (t *translator) followProject() {
	for key, place := range t.before.Places {
		here := t.target.Here.Place(t.stack.Name, key)
		former, named := t.recordOf(place.Source), t.recordOf(here.Source)
		isIdle := former.Current == nil || len(former.Current.Services) == 0
		isNamed := named.State == localvolume.Placed && named.Owner == "" && len(named.Services) == 0
		isOtherPath := (place.Written || t.touchesData(key)) && !place.IsVolume() && !here.IsVolume() && here.Source != place.Source
		if isOtherPath && (t.target.MovedFrom[here.Source] == place.Source || isNamed && isIdle) {
			t.note("%s is now %s, and no longer %s", key, here.Source, place.Source)
			here.Written = place.Written
			t.before.Places[key], t.before.Root = here, &t.target.Here
		}
	}
}

// forgetGivenUp lets a directory that was given up get a new place, and the project too if its node was removed.
func (t *translator) forgetGivenUp() {
	maps.DeleteFunc(t.before.Places, func(_ projectpath.Key, place projectpath.Place) bool {
		return place.Node != "" && t.recordOf(place.Source).State == localvolume.GivenUp
	})
	root := cmp.Or(t.before.Root, &projectpath.Root{})
	node := t.nodeOf(projectpath.Place{Node: root.Node})
	if node != "" && !slices.ContainsFunc(t.target.NodeList, func(n swarm.Node) bool { return n.Description.Hostname == node }) {
		t.before.Root = nil
	}
}

// recordOf returns what the managers know of a volume or a path, or the zero value.
func (t *translator) recordOf(name string) (found volumestatus.Volume) {
	if i := slices.IndexFunc(t.target.Data, func(v volumestatus.Volume) bool { return v.Name == name }); i >= 0 {
		found = t.target.Data[i]
	}
	return found
}

// nodeOf returns the hostname of the node that has a path of the project, or "" for any other place.
//
// Place.Node only says where the project was at its first deploy. Moves and failovers change nothing but the records. So
// the record of the path counts, or, if the path is new, that of another path of the project.
func (t *translator) nodeOf(place projectpath.Place) string {
	candidates := []projectpath.Place{place}
	for _, key := range t.before.Keys() {
		candidates = append(candidates, t.before.Places[key])
	}
	for _, c := range candidates {
		if current := t.recordOf(c.Source).Current; current != nil && c.Node != "" && c.Node == place.Node {
			return current.Node.Hostname
		}
	}
	return place.Node
}

// isBestMatch reports whether a directory of a node may be the source of m, and of no mount with a longer path.
func (t *translator) isBestMatch(m *pathMount, directory string) bool {
	isLonger := func(o *pathMount) bool { return len(o.key) > len(m.key) && o.key.MayBe(directory) }
	isAbsolute := func(v types.ServiceVolumeConfig) bool { return v.Source == directory && v.Target != m.Target }
	return m.key.MayBe(directory) && !slices.ContainsFunc(t.paths, isLonger) && !slices.ContainsFunc(m.service.Volumes, isAbsolute)
}

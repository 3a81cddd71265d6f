package access

import (
	"encoding/json"
	"maps"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// checkBinds allows only the bind mounts of the stored service, if they lie in its project and u has ProjectMounts.
//
// Two labels say that a path lies in the project, and both must be an admin's. No deployer can add to DataPaths. And
// while a service has bind mounts, no deployer can change what its layout says of them. A service keeps all its bind
// mounts or none, because a read-only one may cover a part of another.
func (u *User) checkBinds(spec *swarmv1.ServiceSpec, facts Facts) error {
	binds := bindsOf(spec)
	given := bindsOf(facts.Stored)
	for _, m := range binds {
		isGiven := slices.ContainsFunc(given, func(other *swarmv1.Mount) bool { return proto.Equal(m, other) })
		if !u.ProjectMounts || !isGiven || !isInProject(m, facts.Stored) {
			return u.deny("use the type bind in %s (--mount) for %q: use a volume or tmpfs, or ask an admin. "+
				"With `skep user add --project-mounts`, a service may keep paths such as ./data as an admin's skep deploy "+
				"has mounted them", mountsPath, m.GetSource())
		}
		isInside := func(other *swarmv1.Mount) bool { return localvolume.IsInside(other.GetSource(), m.GetSource()) }
		if !m.GetReadonly() && slices.ContainsFunc(bindsOf(facts.Specs...), isInside) {
			return u.deny("write to %s: a service mounts a path in it, which a symbolic link could lead out of the project; "+
				"ask an admin", m.GetSource())
		}
	}
	if facts.IsUnchanged {
		return nil
	}
	if len(binds) > 0 && (len(binds) != len(given) || !reflect.DeepEqual(layoutOf(spec), layoutOf(facts.Stored))) {
		return u.deny("remove a bind mount, or change its place in the label %s: ask an admin", localvolume.ProjectLabel)
	}
	if spec.GetAnnotations().GetLabels()[skeplabel.PinnedLabel] != "" { // the leader makes DataPaths of it
		return u.deny("set the label %s: remove it, or ask an admin", skeplabel.PinnedLabel)
	}
	for _, list := range []skeplabel.PathList{skeplabel.DataPaths, skeplabel.MachinePaths} {
		paths := list.In(spec.GetAnnotations().GetLabels())
		if len(binds)+len(paths) > 0 && !slices.Equal(paths, list.In(facts.Stored.GetAnnotations().GetLabels())) {
			return u.deny("change the label %s: ask an admin", list)
		}
	}
	return nil
}

// isInProject reports whether an admin's deploy has mounted m for a path such as ./data. The project's own directory
// does not count: it has the files that an admin deploys. Nor does a template, which a deployer's labels could fill.
func isInProject(m *swarmv1.Mount, stored *swarmv1.ServiceSpec) bool {
	source := m.GetSource()
	isData := slices.Contains(skeplabel.DataPaths.In(stored.GetAnnotations().GetLabels()), source)
	for key, place := range layoutOf(stored).Places {
		isBelow := filepath.IsLocal(key) && key != "." && !strings.HasPrefix(key, "~")
		if isBelow && place.Source == source {
			return isData && !localvolume.IsOfSystem(source) && !strings.Contains(source, "{{")
		}
	}
	return false
}

// layout is the part of localvolume.ProjectLabel that describes bind mounts.
type layout struct {
	Root   struct{ Node, Dir, Home string }
	Places map[string]place
}

type place struct{ Source, Node string }

func layoutOf(spec *swarmv1.ServiceSpec) (l layout) {
	_ = json.Unmarshal([]byte(spec.GetAnnotations().GetLabels()[localvolume.ProjectLabel]), &l) // an invalid label has no places
	binds := bindsOf(spec)
	maps.DeleteFunc(l.Places, func(_ string, p place) bool {
		return !slices.ContainsFunc(binds, func(m *swarmv1.Mount) bool { return m.GetSource() == p.Source })
	})
	return l
}

func isBind(m *swarmv1.Mount) bool { return m.GetType() == swarmv1.Mount_BIND }

func bindsOf(specs ...*swarmv1.ServiceSpec) (all []*swarmv1.Mount) {
	for _, spec := range specs {
		all = append(all, spec.GetTask().GetContainer().GetMounts()...)
	}
	return slices.DeleteFunc(all, func(m *swarmv1.Mount) bool { return !isBind(m) })
}

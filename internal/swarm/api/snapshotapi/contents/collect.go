// Package contents decides what the snapshot of a stack contains, and what a restore makes of it. The package is PURE.
package contents

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/api/snapshotapi/catalog"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/snapshot"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// Collect returns the manifest for a snapshot of a stack, without its files. It fails if some data is not at hand.
func Collect(v *store.View, stack string) (*catalog.Manifest, error) {
	m := &catalog.Manifest{Images: map[string]string{}, Omitted: map[string]string{}}
	m.Stack, m.Stacks = stack, slices.Sorted(maps.Keys(snapshot.Stacks(v.Services.All())))
	m.Objects.StoreSnapshot = new(swarmv1.StoreSnapshot)
	if !slices.Contains(m.Stacks, stack) {
		return nil, errors.New("it is not deployed, or has opted out of snapshots; see docker stack ls")
	}
	var saved []string
	for _, s := range Services(v, stack) {
		if skeplabel.IsRestoring(labelsOf(s)) {
			return nil, errors.New("its restore has not ended")
		}
		addService(v, m.Objects.StoreSnapshot, s)
		sample := &swarmv1.Task{Spec: s.GetSpec().GetTask(), ServiceAnnotations: s.GetSpec().GetAnnotations(), Slot: 1}
		for _, mount := range localvolume.OtherMountsOf(s, sample) {
			m.Omitted[mount.Name] = notLocal
		}
		for _, mount := range mountsOf(s) {
			isSpareSlot := mount.PerSlot && volumes.Get(v, mount.Name) == nil
			if why := whyOmitted(v, s, mount); why == "" {
				saved = append(saved, mount.Name)
			} else if !isSpareSlot && !localvolume.IsOfSystem(mount.Name) {
				m.Omitted[mount.Name] = why
			}
		}
	}
	maps.DeleteFunc(m.Omitted, func(name, _ string) bool { return slices.Contains(saved, localvolume.Outermost(saved, name)) })
	slices.Sort(saved)
	return m, addHomes(v, m, slices.Compact(saved))
}

// Services returns the services of a stack, the oldest first.
func Services(v *store.View, stack string) []*swarmv1.Service {
	all := slices.DeleteFunc(slices.Collect(v.Services.All()), func(s *swarmv1.Service) bool {
		return stackOf(s) != stack || skeplabel.IsOneOff(s) || containerOf(s) == nil
	})
	slices.SortStableFunc(all, func(a, b *swarmv1.Service) int {
		return a.GetMeta().GetCreatedAt().AsTime().Compare(b.GetMeta().GetCreatedAt().AsTime())
	})
	return all
}

func nameOf(o store.Object) string                  { return store.Annotations(o).GetName() }
func labelsOf(s *swarmv1.Service) map[string]string { return s.GetSpec().GetAnnotations().GetLabels() }
func stackOf(s *swarmv1.Service) string             { return labelsOf(s)[swarmv1.LabelStack] }
func containerOf(s *swarmv1.Service) *swarmv1.ContainerSpec {
	return s.GetSpec().GetTask().GetContainer()
}

// addService adds a copy of a service, and of the objects that it uses. The former content of a secret or config gets
// the labels of its original, and so becomes an ordinary one.
func addService(v *store.View, to *swarmv1.StoreSnapshot, stored *swarmv1.Service) {
	s := proto.CloneOf(&swarmv1.Service{Spec: stored.GetSpec(), AnonymousVolumes: stored.GetAnonymousVolumes()})
	to.Services, s.Spec.Networks = append(to.Services, s), nil
	for _, a := range s.GetSpec().GetTask().GetNetworks() {
		n := &swarmv1.Network{Spec: v.Networks.Get(a.GetTarget()).GetSpec()}
		to.Networks, a.Target = addOnce(to.Networks, n), nameOf(n)
	}
	for _, r := range containerOf(s).GetSecrets() {
		spec := proto.CloneOf(v.Secrets.Get(r.GetSecretId()).GetSpec())
		if original := v.Secrets.Get(spec.GetAnnotations().GetLabels()[skeplabel.FormerOf]); original != nil {
			spec.Annotations.Labels = store.Annotations(original).GetLabels()
		}
		to.Secrets, r.SecretId = addOnce(to.Secrets, &swarmv1.Secret{Spec: spec}), ""
	}
	for _, r := range containerOf(s).GetConfigs() {
		spec := proto.CloneOf(v.Configs.Get(r.GetConfigId()).GetSpec())
		if original := v.Configs.Get(spec.GetAnnotations().GetLabels()[skeplabel.FormerOf]); original != nil {
			spec.Annotations.Labels = store.Annotations(original).GetLabels()
		}
		to.Configs, r.ConfigId = addOnce(to.Configs, &swarmv1.Config{Spec: spec}), ""
	}
}

// named returns the object with a name, or nil.
func named[T store.Object](all []T, name string) (found T) {
	if i := slices.IndexFunc(all, func(o T) bool { return nameOf(o) == name }); i >= 0 {
		return all[i]
	}
	return found
}

func addOnce[T store.Object](all []T, o T) []T {
	if nameOf(named(all, nameOf(o))) != "" {
		return all
	}
	return append(all, o)
}

// mountsOf returns the local volumes and paths of all replicas. A service that is scaled to zero may have had any number.
func mountsOf(s *swarmv1.Service) (all []localvolume.Mount) {
	const maxSlots = 1000
	for i := range min(cmp.Or(s.GetSpec().GetReplicated().GetReplicas(), maxSlots), maxSlots) {
		for _, m := range localvolume.MountsOfSlot(s, localvolume.FirstSlot(s)+i) {
			if i == 0 || m.PerSlot {
				all = append(all, m)
			}
		}
	}
	return all
}

const notLocal = "it keeps no data on a node"

// whyOmitted says why a mount of a service does not bring its data into a snapshot, or returns "".
func whyOmitted(v *store.View, s *swarmv1.Service, m localvolume.Mount) string {
	r := cmp.Or(volumes.Get(v, m.Name), &localvolume.Record{})
	volumeOptsOut := slices.ContainsFunc(containerOf(s).GetMounts(), func(given *swarmv1.Mount) bool {
		return given.GetSource() == m.Name && snapshot.OptsOut(given.GetVolumeOptions().GetLabels())
	})
	mayExist := r.Created || r.Unverified || r.State == localvolume.Ambiguous ||
		slices.ContainsFunc(volumes.Occupants(v, r.Node.ID, m.Name), tasks.Running)
	switch {
	case snapshot.OptsOut(labelsOf(s)), volumeOptsOut:
		return "it has opted out"
	case r.State == localvolume.Shared:
		return notLocal
	case !m.NeedsHome, r.PerNode, r.SeparateCopy(nameOf(s)) != nil:
		return "each node has its own"
	case !m.Writes && r.Stack != "" && r.Stack != stackOf(s) && v.Services.ByName(r.Owner) != nil:
		return "it belongs to the stack " + r.Stack
	case !mayExist:
		return "it has no data yet"
	}
	return ""
}

func addHomes(v *store.View, m *catalog.Manifest, names []string) error {
	byNode := map[string]*catalog.Home{}
	for _, name := range names {
		r := volumes.Get(v, name)
		switch {
		case r.State != localvolume.Placed, r.Unverified:
			return fmt.Errorf("%s has no verified current copy; see skep doctor", name)
		case tasks.NodeDown(v.Nodes.Get(r.Node.ID)):
			return fmt.Errorf("%s is on %s, which is down", name, r.Node)
		case r.Move != nil:
			return fmt.Errorf("%s is being moved", name)
		case byNode[r.Node.ID] == nil:
			byNode[r.Node.ID] = &catalog.Home{Hostname: r.Node.Hostname}
			m.Homes = append(m.Homes, byNode[r.Node.ID])
		}
		byNode[r.Node.ID].Volumes = append(byNode[r.Node.ID].Volumes, name)
	}
	return nil
}

// maxStandbyAge is the age up to which a standby is fresh enough to be the source of a snapshot.
const maxStandbyAge = 15 * time.Minute

// SparingStandby returns a fresh standby with all data of a home, or nil. It returns nil too if the home has snapshots
// of its file system, and so has nothing to gain.
//
// The standby must be newer than the last change of the stack's services. Otherwise its data could be that of another
// release, or from before a restore.
func SparingStandby(v *store.View, stack string, home *catalog.Home, now time.Time) *localvolume.Standby {
	s := volumes.StandbyOf(v, home.Volumes[0])
	if s == nil || s.LastRound.NoSnapshot == "" || now.Sub(s.Time) > maxStandbyAge || tasks.NodeDown(v.Nodes.Get(s.Node.ID)) {
		return nil
	}
	isLacking := func(name string) bool { return s.Tokens[name] == "" }
	isNewer := func(service *swarmv1.Service) bool { return service.GetMeta().GetUpdatedAt().AsTime().After(s.Time) }
	if !s.Replaced.IsZero() || slices.ContainsFunc(home.Volumes, isLacking) || slices.ContainsFunc(Services(v, stack), isNewer) {
		return nil
	}
	return s
}

// SameRelease reports whether a stack has the same tasks in two views, and is not being restored in the second.
func SameRelease(before, now *store.View, stack string) bool {
	return slices.EqualFunc(Services(before, stack), Services(now, stack), func(a, b *swarmv1.Service) bool {
		return !tasks.ReplacesTasks(a.GetSpec(), b.GetSpec()) && !skeplabel.IsRestoring(labelsOf(b)) &&
			proto.Equal(containerOf(a).GetPullOptions().GetResolved(), containerOf(b).GetPullOptions().GetResolved())
	})
}

package stackdata

import (
	"path"
	"slices"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/snapshot"
)

// Use is a volume or a path that a service mounts, and that may have data.
type Use struct {
	localvolume.Mount
	Service *swarmv1.Service
	// ContainerPath is where the container has the data.
	ContainerPath string
	// IsRemote is set for network storage and the volumes of plugins.
	IsRemote bool
	// VariesByNode is set if the name is a template that depends on the node or the task. Name is then that template.
	VariesByNode bool
	// IsOfLaterReplica is set for data that the first replica does not have.
	IsOfLaterReplica bool
	// OptsOut is set if a label keeps this use from bringing the data into snapshots.
	OptsOut bool

	// options are the driver options of a local volume.
	options map[string]string
	// hasServiceID is set if the name is a template that depends on the ID of the service.
	hasServiceID bool
}

// NeedsSaving reports whether it is a fault if snapshots lack the data.
func (u Use) NeedsSaving() bool { return u.Writes && !u.OptsOut }

// usesOf returns the uses of all replicas of a service. It leaves out what never has an application's data: file systems
// in memory, paths of the system, and anonymous volumes that are deleted with their task.
func usesOf(s *swarmv1.Service) []Use {
	if s.GetSpec().GetTask().GetContainer() == nil || skeplabel.IsOneOff(s) {
		return nil
	}
	var all []Use
	for _, given := range s.GetSpec().GetTask().GetContainer().GetMounts() {
		all = append(all, usesOfMount(s, given)...)
	}
	if len(s.GetAnonymousVolumes()) > 0 {
		for _, m := range localvolume.MountsOfSlots(s) {
			if m.Target != "" {
				all = append(all, Use{Mount: m, ContainerPath: m.Target})
			}
		}
	}
	annotations := s.GetSpec().GetAnnotations()
	skipped := skeplabel.SnapshotSkipOf(annotations)
	ofFirst := localvolume.MountsOfSlot(s, localvolume.FirstSlot(s))
	for i := range all {
		u := &all[i]
		u.IsOfLaterReplica = u.PerSlot && !slices.ContainsFunc(ofFirst, func(m localvolume.Mount) bool { return m.Name == u.Name })
		u.Service = s
		u.OptsOut = u.OptsOut || snapshot.OptsOut(annotations.GetLabels()) || slices.Contains(skipped, u.ContainerPath)
	}
	return slices.DeleteFunc(all, func(u Use) bool { return localvolume.IsOfSystem(u.Name) })
}

// usesOfMount returns the uses that one mount in the spec of a service makes: one for each replica if its name has the slot.
func usesOfMount(s *swarmv1.Service, given *swarmv1.Mount) []Use {
	driver := given.GetVolumeOptions().GetDriverConfig()
	isVolume := given.GetType() == swarmv1.Mount_VOLUME && given.GetSource() != ""
	isInMemory := driver.GetOptions()["type"] == "tmpfs"
	if isInMemory || !isVolume && given.GetType() != swarmv1.Mount_BIND {
		return nil
	}
	use := Use{
		Mount:         localvolume.Mount{Name: given.GetSource(), Writes: !given.GetReadonly()},
		ContainerPath: path.Clean(given.GetTarget()),
		IsRemote:      isVolume && !localvolume.KeepsData(driver.GetName(), driver.GetOptions()),
		OptsOut:       snapshot.OptsOut(given.GetVolumeOptions().GetLabels()),
	}
	if !isVolume {
		use.Name = path.Clean(use.Name)
	}
	if isVolume && !use.IsRemote {
		use.options = driver.GetOptions()
	}
	alone := withOnlyMount(s, given)
	if strings.Contains(use.Name, "{{") {
		recreated := &swarmv1.Service{Id: "another", Spec: alone.GetSpec()}
		first := localvolume.FirstSlot(s)
		use.hasServiceID = !slices.Equal(localvolume.MountsOfSlot(alone, first), localvolume.MountsOfSlot(recreated, first))
	}
	var all []Use
	for _, m := range localvolume.MountsOfSlots(alone) {
		use.Mount = m
		all = append(all, use)
	}
	if len(all) == 0 {
		use.VariesByNode = strings.Contains(use.Name, "{{")
		return []Use{use}
	}
	return all
}

// withOnlyMount returns a service that has one of the mounts of s, and no anonymous volumes.
func withOnlyMount(s *swarmv1.Service, m *swarmv1.Mount) *swarmv1.Service {
	container := swarmv1.Shallow(s.GetSpec().GetTask().GetContainer())
	container.Mounts = []*swarmv1.Mount{m}
	spec := swarmv1.Shallow(s.GetSpec())
	spec.Task = swarmv1.Shallow(spec.GetTask())
	spec.Task.Runtime = &swarmv1.TaskSpec_Container{Container: container}
	return &swarmv1.Service{Id: s.GetId(), Spec: spec}
}

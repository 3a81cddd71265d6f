package snapshot

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// maxSlots limits the replicas that are examined. A service that is scaled to zero may have had any number.
const maxSlots = 1000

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
	// OptsOut is set if a label keeps this use from bringing the data into snapshots.
	OptsOut bool
}

// NeedsSaving reports whether it is a fault if snapshots lack the data.
func (u Use) NeedsSaving() bool { return u.Writes && !u.OptsOut }

// UsesOf returns the uses of all replicas of a service. It leaves out what never has an application's data: file systems
// in memory, paths of the system, and anonymous volumes that are deleted with their task.
func UsesOf(s *swarmv1.Service) []Use {
	if s.GetSpec().GetTask().GetContainer() == nil || skeplabel.IsOneOff(s) {
		return nil
	}
	var all []Use
	for _, given := range s.GetSpec().GetTask().GetContainer().GetMounts() {
		all = append(all, usesOfMount(s, given)...)
	}
	if len(s.GetAnonymousVolumes()) > 0 {
		for _, m := range MountsOfSlots(s) {
			if m.Target != "" {
				all = append(all, Use{Mount: m, ContainerPath: m.Target})
			}
		}
	}
	annotations := s.GetSpec().GetAnnotations()
	skipped := skeplabel.SnapshotSkipOf(annotations)
	for i := range all {
		u := &all[i]
		u.Service = s
		u.OptsOut = u.OptsOut || OptsOut(annotations.GetLabels()) || slices.Contains(skipped, u.ContainerPath)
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
		OptsOut:       OptsOut(given.GetVolumeOptions().GetLabels()),
	}
	if !isVolume {
		use.Name = path.Clean(use.Name)
	}
	alone := &swarmv1.Service{Id: s.GetId(), Spec: proto.CloneOf(s.GetSpec())}
	alone.GetSpec().GetTask().GetContainer().Mounts = []*swarmv1.Mount{given}
	var all []Use
	for _, m := range MountsOfSlots(alone) {
		use.Mount = m
		all = append(all, use)
	}
	if len(all) == 0 {
		use.VariesByNode = strings.Contains(use.Name, "{{")
		return []Use{use}
	}
	return all
}

// MountsOfSlots returns the local volumes and paths of all replicas of a service.
func MountsOfSlots(s *swarmv1.Service) []localvolume.Mount {
	first := localvolume.FirstSlot(s)
	all := localvolume.MountsOfSlot(s, first)
	isPerSlot := func(m localvolume.Mount) bool { return m.PerSlot }
	if !slices.ContainsFunc(all, isPerSlot) && len(s.GetAnonymousVolumes()) == 0 {
		return all
	}
	slots := min(cmp.Or(s.GetSpec().GetReplicated().GetReplicas(), maxSlots), maxSlots)
	for slot := first + 1; slot < first+slots; slot++ {
		for _, m := range localvolume.MountsOfSlot(s, slot) {
			if m.PerSlot {
				all = append(all, m)
			}
		}
	}
	return all
}

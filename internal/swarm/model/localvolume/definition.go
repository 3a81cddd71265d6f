package localvolume

import (
	"path"
	"slices"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/template"
)

// Definition is a local volume with driver options, as a task would create it. A node must have that volume before it gets
// the data, because the options may say where the files are.
type Definition struct {
	Name            string
	Options, Labels map[string]string
}

// Directory returns the directory that the options bind the volume to, or "". d may be nil.
func (d *Definition) Directory() string {
	if d == nil {
		return ""
	}
	return BoundDirectory(d.Options)
}

// BoundDirectory returns the directory that the options of a local volume bind it to, or "".
func BoundDirectory(options map[string]string) string {
	flags := strings.Split(options["o"], ",")
	isBind := slices.Contains(flags, "bind") || slices.Contains(flags, "rbind")
	if !isBind || !path.IsAbs(options["device"]) {
		return ""
	}
	return path.Clean(options["device"])
}

// DefinitionOf returns the definition that the task in a slot of s would give to a volume on a node. It returns nil if the
// task has no such volume, or gives it no options. n may be nil.
func DefinitionOf(s *swarmv1.Service, slot uint64, n *swarmv1.Node, name string) *Definition {
	hasOptions := func(m *swarmv1.Mount) bool {
		return isNamedVolume(m) && keepsData(m) && len(m.GetVolumeOptions().GetDriverConfig().GetOptions()) > 0
	}
	if !slices.ContainsFunc(s.GetSpec().GetTask().GetContainer().GetMounts(), hasOptions) {
		return nil
	}
	sample := &swarmv1.Task{
		ServiceId: s.GetId(), ServiceAnnotations: s.GetSpec().GetAnnotations(), Spec: s.GetSpec().GetTask(),
		Slot: slot, NodeId: n.GetId(),
	}
	expanded, err := template.Expand(sample, n.GetDescription())
	if err != nil { // no task starts with an invalid template
		return nil
	}
	for _, m := range expanded.GetSpec().GetContainer().GetMounts() {
		if hasOptions(m) && m.GetSource() == name {
			given := m.GetVolumeOptions()
			return &Definition{Name: name, Options: given.GetDriverConfig().GetOptions(), Labels: given.GetLabels()}
		}
	}
	return nil
}

// DataDirectory is Directory, but leaves out the directories of the system, which each node has for itself.
func (d *Definition) DataDirectory() string {
	if dir := d.Directory(); !IsOfSystem(dir) {
		return dir
	}
	return ""
}

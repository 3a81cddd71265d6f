package convert

import (
	"encoding/json"
	"os"

	"github.com/moby/moby/api/types/mount"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func mountOf(m *swarmv1.Mount) mount.Mount {
	out := mount.Mount{Type: mount.Type(EnumName(m.GetType())), Source: m.GetSource(), Target: m.GetTarget(), ReadOnly: m.GetReadonly()}
	if c := m.GetConsistency(); c != swarmv1.Mount_DEFAULT {
		out.Consistency = mount.Consistency(EnumName(c))
	}
	if b := m.GetBindOptions(); b != nil {
		out.BindOptions = &mount.BindOptions{
			Propagation: mount.Propagation(EnumName(b.GetPropagation())), NonRecursive: b.GetNonrecursive(), CreateMountpoint: b.GetCreatemountpoint(),
			ReadOnlyNonRecursive: b.GetReadonlynonrecursive(), ReadOnlyForceRecursive: b.GetReadonlyforcerecursive(),
		}
	}
	if v := m.GetVolumeOptions(); v != nil {
		out.VolumeOptions = &mount.VolumeOptions{NoCopy: v.GetNocopy(), Labels: v.GetLabels(), Subpath: v.GetSubpath()}
		if d := v.GetDriverConfig(); d != nil {
			out.VolumeOptions.DriverConfig = &mount.Driver{Name: d.GetName(), Options: d.GetOptions()}
		}
	}
	if t := m.GetTmpfsOptions(); t != nil {
		out.TmpfsOptions = &mount.TmpfsOptions{SizeBytes: t.GetSizeBytes(), Mode: os.FileMode(t.GetMode())}
		_ = json.Unmarshal([]byte(t.GetOptions()), &out.TmpfsOptions.Options) // fails for "", which means no options
	}
	if m.GetType() == swarmv1.Mount_CLUSTER {
		out.ClusterOptions = &mount.ClusterOptions{}
	}
	return out
}

func storedMount(r *specError, m mount.Mount) *swarmv1.Mount {
	out := &swarmv1.Mount{
		Type:   storedEnum(r, swarmv1.Mount_Type_value, m.Type, swarmv1.Mount_BIND, "invalid MountType: %q"),
		Source: m.Source, Target: m.Target, Readonly: m.ReadOnly,
		Consistency: storedEnum(r, swarmv1.Mount_Consistency_value, m.Consistency, swarmv1.Mount_DEFAULT, "invalid mount consistency: %q"),
	}
	if b := m.BindOptions; b != nil {
		out.BindOptions = &swarmv1.Mount_BindOptions{
			Propagation:  storedEnum(r, swarmv1.Mount_BindOptions_Propagation_value, b.Propagation, swarmv1.Mount_BindOptions_RPRIVATE, "invalid MountPropagation: %q"),
			Nonrecursive: b.NonRecursive, Createmountpoint: b.CreateMountpoint,
			Readonlynonrecursive: b.ReadOnlyNonRecursive, Readonlyforcerecursive: b.ReadOnlyForceRecursive,
		}
	}
	if v := m.VolumeOptions; v != nil {
		out.VolumeOptions = &swarmv1.Mount_VolumeOptions{Nocopy: v.NoCopy, Labels: v.Labels, Subpath: v.Subpath}
		if d := v.DriverConfig; d != nil {
			out.VolumeOptions.DriverConfig = &swarmv1.Driver{Name: d.Name, Options: d.Options}
		}
	}
	if t := m.TmpfsOptions; t != nil {
		out.TmpfsOptions = &swarmv1.Mount_TmpfsOptions{SizeBytes: t.SizeBytes, Mode: uint32(t.Mode)}
		if len(t.Options) > 0 {
			options, err := json.Marshal(t.Options)
			if err != nil {
				panic(err) // cannot fail: only strings
			}
			out.TmpfsOptions.Options = string(options)
		}
	}
	return out
}

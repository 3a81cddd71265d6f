package containerspec

import (
	"fmt"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/mount"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// mounts converts mounts to the engine's format. The engine creates volumes and checks paths.
func mounts(specs []*swarmv1.Mount) ([]mount.Mount, error) {
	all := make([]mount.Mount, 0, len(specs))
	for _, m := range specs {
		made := mount.Mount{Source: m.GetSource(), Target: m.GetTarget(), ReadOnly: m.GetReadonly()}
		if m.GetConsistency() != swarmv1.Mount_DEFAULT {
			made.Consistency = mount.Consistency(strings.ToLower(m.GetConsistency().String()))
		}
		switch m.GetType() {
		case swarmv1.Mount_BIND:
			made.Type, made.BindOptions = mount.TypeBind, bindOptions(m.GetBindOptions())
		case swarmv1.Mount_VOLUME:
			made.Type, made.VolumeOptions = mount.TypeVolume, volumeOptions(m.GetVolumeOptions())
		case swarmv1.Mount_TMPFS:
			options, err := tmpfsOptions(m.GetTmpfsOptions())
			if err != nil {
				return nil, errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf("mount %s: %v", m.GetTarget(), err))
			}
			made.Type, made.TmpfsOptions = mount.TypeTmpfs, options
		case swarmv1.Mount_NPIPE:
			return nil, errdefs.ErrInvalidArgument.WithMessage(
				fmt.Sprintf("mount %s: named pipes are only supported on Windows", m.GetTarget()))
		default:
			kind := strings.ToLower(m.GetType().String())
			return nil, errdefs.ErrNotImplemented.WithMessage(
				fmt.Sprintf("mount %s: this node cannot mount volumes of the type %s", m.GetTarget(), kind))
		}
		all = append(all, made)
	}
	return all, nil
}

func bindOptions(o *swarmv1.Mount_BindOptions) *mount.BindOptions {
	if o == nil {
		return nil
	}
	return &mount.BindOptions{
		Propagation:  mount.Propagation(strings.ToLower(o.GetPropagation().String())),
		NonRecursive: o.GetNonrecursive(), CreateMountpoint: o.GetCreatemountpoint(),
		ReadOnlyNonRecursive: o.GetReadonlynonrecursive(), ReadOnlyForceRecursive: o.GetReadonlyforcerecursive(),
	}
}

func volumeOptions(o *swarmv1.Mount_VolumeOptions) *mount.VolumeOptions {
	if o == nil {
		return nil
	}
	options := &mount.VolumeOptions{NoCopy: o.GetNocopy(), Labels: o.GetLabels(), Subpath: o.GetSubpath()}
	if driver := o.GetDriverConfig(); driver != nil {
		options.DriverConfig = &mount.Driver{Name: driver.GetName(), Options: driver.GetOptions()}
	}
	return options
}

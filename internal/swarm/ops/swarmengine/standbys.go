package swarmengine

import (
	"context"
	"fmt"
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/volumecopy"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// RenewStandby implements localvolume.Standbys.
func (v *volumes) RenewStandby(
	ctx context.Context, s *localvolume.Standby, home string, stopped ...string,
) (cost localvolume.RoundCost, err error) {
	err = v.whileAnswering(ctx, home, s.Node.ID, func(ctx context.Context) (err error) {
		cost, err = volumecopy.RenewStandby(ctx, s, v.serverOf(home), v.serverOf(s.Node.ID), stopped...)
		return err
	})
	return cost, err
}

// ConfirmStandby implements localvolume.Standbys.
func (v *volumes) ConfirmStandby(ctx context.Context, s *localvolume.Standby, home string) bool {
	err := v.whileAnswering(ctx, home, s.Node.ID, func(ctx context.Context) error {
		return volumecopy.ConfirmStandby(ctx, s, v.serverOf(home), v.serverOf(s.Node.ID))
	})
	return err == nil
}

// ProbeStandby implements localvolume.Standbys.
func (v *volumes) ProbeStandby(ctx context.Context, s *localvolume.Standby) error {
	return v.whileAnswering(ctx, "", s.Node.ID, func(ctx context.Context) error {
		return v.serverOf(s.Node.ID).ProbeStandby(ctx, s)
	})
}

// StandbyTime implements localvolume.Standbys.
func (v *volumes) StandbyTime(ctx context.Context, s *localvolume.Standby) (at time.Time, err error) {
	err = v.whileAnswering(ctx, "", s.Node.ID, func(ctx context.Context) (err error) {
		at, err = v.serverOf(s.Node.ID).StandbyTime(ctx, s)
		return err
	})
	return at, err
}

// InstallStandby implements localvolume.Standbys.
func (v *volumes) InstallStandby(
	ctx context.Context, s *localvolume.Standby, how localvolume.Installation,
) (installed localvolume.Installed, err error) {
	err = v.change(ctx, s.Node.ID, func(ctx context.Context, n volumecopy.Node) (err error) {
		installed, err = n.InstallStandby(ctx, s, how)
		return err
	})
	return installed, err
}

// CheckInstall implements localvolume.Standbys.
func (v *volumes) CheckInstall(ctx context.Context, s *localvolume.Standby) error {
	return v.whileAnswering(ctx, "", s.Node.ID, func(ctx context.Context) error {
		return v.serverOf(s.Node.ID).CheckInstall(ctx, s)
	})
}

// RemoveStandby implements localvolume.Standbys.
func (v *volumes) RemoveStandby(ctx context.Context, s *localvolume.Standby) error {
	return v.whileAnswering(ctx, "", s.Node.ID, func(ctx context.Context) error {
		return v.serverOf(s.Node.ID).RemoveStandby(ctx, s)
	})
}

// ReadLeases implements localvolume.Standbys. It also works while the node's engine does not answer.
func (v *volumes) ReadLeases(ctx context.Context, node, leaseID string) (localvolume.LeaseReport, error) {
	return v.serverOf(node).ReadLeases(ctx, leaseID)
}

// RemoveLeftCopy implements localvolume.Standbys.
func (v *volumes) RemoveLeftCopy(ctx context.Context, node, volume string, lastChange int64) (isGone bool, err error) {
	err = v.change(ctx, node, func(ctx context.Context, n volumecopy.Node) (err error) {
		isGone, err = n.RemoveLeftCopy(ctx, volume, lastChange)
		return err
	})
	return isGone, err
}

// ImageHolders implements localvolume.Engines.
func (v *volumes) ImageHolders(s *swarmv1.Service) (nodes []string) {
	ids := extension.ResolvedImage(s.GetSpec().GetTask().GetContainer()).GetIds()
	for address, node := range v.directory.nodeIDs() {
		e := v.engineAt(address)
		if e != nil && e.Answers() && slices.ContainsFunc(ids, func(id string) bool { return e.Images().ByID(id) != nil }) {
			nodes = append(nodes, node)
		}
	}
	slices.Sort(nodes)
	return nodes
}

// ProvideImage implements localvolume.Engines. The node learns nothing of the service but its name and its image.
func (v *volumes) ProvideImage(ctx context.Context, node string, s *swarmv1.Service) error {
	spec := s.GetSpec().GetTask().GetContainer()
	sample := &swarmv1.Task{
		ServiceId: s.GetId(), ServiceAnnotations: &swarmv1.Annotations{Name: s.GetSpec().GetAnnotations().GetName()},
		Spec: &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{
			Image: spec.GetImage(), PullOptions: spec.GetPullOptions(),
		}}},
	}
	return v.whileAnswering(ctx, "", node, func(ctx context.Context) error {
		pullErr := v.serverOf(node).PullImage(ctx, sample)
		if pullErr == nil {
			return nil
		}
		image, ids := extension.ImageToCopy(spec)
		_, err := v.copyImage(ctx, node, image, ids)
		if err == nil {
			return nil
		}
		if resolved := extension.ResolvedImage(spec); resolved == nil || resolved.GetDigest() != "" {
			err = fmt.Errorf("%w; %w", pullErr, err)
		}
		return &localvolume.TargetError{Err: fmt.Errorf("node %s cannot get the image %s: %w", v.nameOf(node), image, err)}
	})
}

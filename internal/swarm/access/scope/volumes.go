package scope

import (
	"context"
	"encoding/json"
	"slices"

	"google.golang.org/grpc"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// Volumes returns a client that lists volumes as the user of control sees them, and denies all other calls.
func Volumes(leader skepv1.VolumesClient, control *Client) skepv1.VolumesClient {
	return volumeLister{skepv1.NewVolumesClient(denier{control.user}), control.view, leader, control}
}

type volumeLister struct {
	skepv1.VolumesClient // denies all calls

	view
	leader  skepv1.VolumesClient
	control *Client
}

func (l volumeLister) List(
	ctx context.Context, r *skepv1.ListVolumesRequest, _ ...grpc.CallOption,
) (*skepv1.ListVolumesResponse, error) {
	labels := map[string]map[string]string{} // by name; of any copy that is hidden
	for _, v := range l.local.EngineVolumes(ctx) {
		if !l.user.SeesVolume(v.Name, v.Labels) {
			labels[v.Name] = v.Labels
		}
	}
	if name := r.GetVolume(); name != "" && !l.user.SeesVolume(name, labels[name]) {
		return nil, notFound("volume", name)
	}
	all, err := l.leader.List(ctx, r)
	if err != nil || l.user.SeesAll() {
		return all, err
	}
	visible, err := l.control.ListServices(ctx, &swarmv1.ListServicesRequest{})
	if err != nil {
		return nil, err
	}
	services := labelsByName(visible.GetServices())
	shown := &skepv1.ListVolumesResponse{}
	for _, encoded := range all.GetVolumes() {
		var v volumestatus.Volume // without the fields of a newer leader, which may name other stacks
		if json.Unmarshal(encoded, &v) != nil {
			continue
		}
		isOwn := slices.Contains(l.user.Stacks, v.Stack)
		if !isOwn {
			v.Owner, v.Stack, v.Target, v.Ways = "", "", "", nil
		}
		isOwnUnnamed := isOwn && (v.Target != "" || localvolume.IsDirectory(v.Name))
		if !isOwnUnnamed && !l.user.SeesVolume(v.Name, labels[v.Name]) {
			continue
		}
		hideOtherUsers(&v, services)
		isHidden := func(name string) bool {
			return !localvolume.IsDirectory(name) && !l.user.SeesVolume(name, labels[name])
		}
		if v.Standby != nil && slices.ContainsFunc(v.Standby.Volumes, isHidden) {
			v.Standby.Volumes, v.Standby.Problem, v.Standby.NoSnapshot, v.Ways = nil, "", "", nil
		}
		encoded, err := json.Marshal(v)
		if err != nil {
			return nil, err
		}
		shown.Volumes = append(shown.Volumes, encoded)
	}
	return shown, nil
}

// hideOtherUsers removes the services that are not visible from a volume, and its containers, which are in no stack.
func hideOtherUsers(v *volumestatus.Volume, visible map[string]map[string]string) {
	isHidden := func(service string) bool { return visible[service] == nil }
	v.Services, v.Writer = slices.DeleteFunc(v.Services, isHidden), ""
	v.Apart = nil // it may name other stacks, and only admins can move volumes
	for _, c := range slices.Concat([]*volumestatus.Copy{v.Current}, v.Copies, v.Unrecorded) {
		if c != nil {
			c.Services, c.Containers = slices.DeleteFunc(c.Services, isHidden), nil
		}
	}
}

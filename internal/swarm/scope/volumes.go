package scope

import (
	"context"
	"encoding/json"

	"google.golang.org/grpc"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/swarm/access"
)

// Volumes returns a client that lists the volumes that u sees, and denies all other calls.
func Volumes(leader skepv1.VolumesClient, u *access.User, local Local) skepv1.VolumesClient {
	return volumeLister{skepv1.NewVolumesClient(denier{u}), view{u, local}, leader}
}

type volumeLister struct {
	skepv1.VolumesClient // denies all calls

	view
	leader skepv1.VolumesClient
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
	shown := &skepv1.ListVolumesResponse{}
	for _, encoded := range all.GetVolumes() {
		var v struct{ Name string }
		if json.Unmarshal(encoded, &v) == nil && l.user.SeesVolume(v.Name, labels[v.Name]) {
			shown.Volumes = append(shown.Volumes, encoded)
		}
	}
	return shown, err
}

package scope

import (
	"context"
	"encoding/json"

	"google.golang.org/grpc"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/swarm/access"
)

// Volumes returns a client that lists the volumes that u sees, and denies all other calls.
func Volumes(leader skepv1.VolumesClient, u *access.User) skepv1.VolumesClient {
	return volumeLister{skepv1.NewVolumesClient(denier{u}), leader, u}
}

type volumeLister struct {
	skepv1.VolumesClient // denies all calls

	leader skepv1.VolumesClient
	user   *access.User
}

func (l volumeLister) List(
	ctx context.Context, r *skepv1.ListVolumesRequest, _ ...grpc.CallOption,
) (*skepv1.ListVolumesResponse, error) {
	if name := r.GetVolume(); name != "" && !l.user.SeesVolume(name) {
		return nil, notFound("volume", name)
	}
	all, err := l.leader.List(ctx, r)
	shown := &skepv1.ListVolumesResponse{}
	for _, encoded := range all.GetVolumes() {
		var v struct{ Name string }
		if json.Unmarshal(encoded, &v) == nil && l.user.SeesVolume(v.Name) {
			shown.Volumes = append(shown.Volumes, encoded)
		}
	}
	return shown, err
}

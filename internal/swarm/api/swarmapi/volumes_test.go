package swarmapi_test

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/dockerapi/routertest"
	"github.com/skep/skep/internal/swarm/api/swarmapi"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
	"github.com/skep/skep/internal/swarm/node/swarmtest"
)

func TestVolumes_reachTheLeaderAndKeepTheKindsOfErrors(t *testing.T) {
	d := openWithSwarm(t)
	d.Want("GET", "/skep/volumes", nil, 200, `[]`)
	d.Want("POST", "/skep/volumes/db/use?node="+swarmtest.NodeID, nil, 200, `{"Verified":false}`)
	d.Want("POST", "/skep/volumes/db/move?node="+swarmtest.NodeID, nil, 200, `{"ID":""}`)
	d.Want("POST", "/skep/volumes/db/cancel-move", nil, 409, message("volume db is not being moved; "+
		"to end an import or a restore that still transfers its data, interrupt its command"))
	d.Want("POST", "/skep/stacks/shop/cancel-restore", nil, 404, message("the stack shop is not being restored"))
	d.Want("POST", "/skep/volumes/db/move", nil, 400, message("the hostname or ID of a node is required"))
	d.Want("GET", "/skep/volumes/x", nil, 404, message("the swarm has no local volume x; see skep volume ls"))
	ask[any](d, "POST", "/skep/volumes/db/give-up", "", 204)
	if v := ask[volumestatus.Volume](d, "GET", "/skep/volumes/db", "", 200); v.State != "given-up" || len(v.Copies) != 1 {
		t.Errorf("got %+v", v)
	}
}

func TestVolumes_takeThePathOfADirectory(t *testing.T) {
	d := openWithSwarm(t)
	d.Want("POST", "/skep/volumes//srv/data//use?node="+swarmtest.NodeID, nil, 200, `{"Verified":false}`)
	ask[any](d, "POST", "/skep/volumes/%2Fsrv%2Fdata/give-up", "", 204)
	ask[any](d, "GET", "/skep/volumes/", "", 404)
	if v := ask[volumestatus.Volume](d, "GET", "/skep/volumes//srv/data", "", 200); v.State != "given-up" {
		t.Errorf("got %+v", v)
	}
}

// dockerLeader is a node under a leader without the Volumes service.
type dockerLeader struct {
	swarmapi.Node
	grpc.ClientConnInterface
}

func (o dockerLeader) Volumes(context.Context) (skepv1.VolumesClient, error) {
	return skepv1.NewVolumesClient(o), nil
}

func (dockerLeader) Invoke(context.Context, string, any, any, ...grpc.CallOption) error {
	return status.Error(codes.Unimplemented, "unknown service skep.v1.Volumes")
}

func TestVolumes_needALeaderOfSkep(t *testing.T) {
	options := dockerapi.Options{APIVersion: func() apiversion.Version { return apiversion.Max }}
	code, text := routertest.Open(t, options, swarmapi.New(dockerLeader{}, nil)).Call("GET", "/skep/volumes", nil)
	if code != 501 || !strings.Contains(text, "leader is Docker's") {
		t.Errorf("got %d %s", code, text)
	}
}

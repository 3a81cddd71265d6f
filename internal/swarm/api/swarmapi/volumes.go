package swarmapi

import (
	"context"
	"encoding/json"
	"net/http"
	"path"

	"github.com/containerd/errdefs"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/api/managercall"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// volumeCall is one request about local volumes.
type volumeCall struct {
	*http.Request // its context has a timeout of managercall.Timeout
	leader        skepv1.VolumesClient
	volume        string // the name in the path; may be empty
	stack         string // likewise
}

// withVolumes returns a handler that responds with the result of h as JSON, or with 204 if that is nil.
func (s *Router) withVolumes(h func(volumeCall) (any, error)) dockerapi.Handler {
	return func(w http.ResponseWriter, r *http.Request, vars map[string]string) error {
		ctx, cancel := context.WithTimeout(r.Context(), managercall.Timeout)
		defer cancel()
		leader, err := s.node.Volumes(ctx)
		if err != nil {
			return err
		}
		name, hasName := vars["name"]
		if hasName {
			name = path.Clean(name) // of a directory, as in /skep/volumes//srv/data/
		}
		result, err := h(volumeCall{r.WithContext(ctx), leader, name, vars["stack"]})
		switch {
		case err != nil:
			return VolumeError(err)
		case result == nil:
			w.WriteHeader(http.StatusNoContent)
			return nil
		}
		return dockerapi.WriteJSON(w, http.StatusOK, result)
	}
}

// VolumeError converts a status of the leader into an error of the same kind, without gRPC's prefix.
func VolumeError(err error) error {
	refusal := status.Convert(err)
	switch message := refusal.Message(); refusal.Code() {
	case codes.InvalidArgument:
		return errdefs.ErrInvalidArgument.WithMessage(message)
	case codes.NotFound:
		return errdefs.ErrNotFound.WithMessage(message)
	case codes.Aborted:
		return errdefs.ErrConflict.WithMessage(message)
	case codes.Unavailable, codes.DeadlineExceeded:
		return errdefs.ErrUnavailable.WithMessage(message)
	case codes.Unimplemented:
		return errdefs.ErrNotImplemented.WithMessage("the swarm's leader is Docker's, which does not keep track of volumes")
	}
	return err
}

// read returns the volume in the path, or all volumes.
func (c volumeCall) read() ([]json.RawMessage, error) {
	req := &skepv1.ListVolumesRequest{Volume: c.volume, Sizes: dockerapi.Bool(c.Request, "size")}
	resp, err := c.leader.List(c.Context(), req)
	list := []json.RawMessage{}
	for _, v := range resp.GetVolumes() {
		list = append(list, v)
	}
	return list, err
}

func listVolumes(c volumeCall) (any, error) { return c.read() }

func inspectVolume(c volumeCall) (any, error) {
	list, err := c.read()
	if err != nil {
		return nil, err
	}
	if len(list) != 1 {
		return nil, status.Errorf(codes.Internal, "the leader returned %d volumes named %s", len(list), c.volume)
	}
	return list[0], nil
}

func moveVolume(c volumeCall) (any, error) {
	resp, err := c.leader.Move(c.Context(), &skepv1.MoveVolumeRequest{
		Volume: c.volume, Node: c.URL.Query().Get("node"), Replace: dockerapi.Bool(c.Request, "replace"),
	})
	return volumestatus.MoveResponse{ID: resp.GetMoveId(), Volumes: resp.GetVolumes()}, err
}

func cancelVolumeMove(c volumeCall) (any, error) {
	_, err := c.leader.CancelMove(c.Context(), &skepv1.CancelMoveRequest{Volume: c.volume})
	return nil, err
}

func cancelRestore(c volumeCall) (any, error) {
	_, err := c.leader.CancelMove(c.Context(), &skepv1.CancelMoveRequest{Stack: c.stack})
	return nil, err
}

func useVolume(c volumeCall) (any, error) {
	resp, err := c.leader.Use(c.Context(), &skepv1.UseVolumeRequest{
		Volume: c.volume, Node: c.URL.Query().Get("node"), Reserve: dockerapi.Bool(c.Request, "reserve"),
		Stack: c.URL.Query().Get("stack"),
	})
	return volumestatus.UseResponse{Verified: resp.GetVerified()}, err
}

func giveUpVolume(c volumeCall) (any, error) {
	_, err := c.leader.GiveUp(c.Context(), &skepv1.GiveUpVolumeRequest{Volume: c.volume})
	return nil, err
}

// Package volumeapi serves the commands of users for local volumes on the leader: the gRPC service
// skep.v1.Volumes. Package replacecontroller carries its operations out.
package volumeapi

import (
	"context"
	"errors"
	"fmt"
	"path"
	"regexp"
	"time"

	"github.com/containerd/errdefs"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/lastseen"
	"github.com/skep/skep/internal/swarm/manager/nodeset"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/replacement"
	"github.com/skep/skep/internal/swarm/manager/volumes/loops/precheck"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// Server implements skepv1.VolumesServer.
type Server struct {
	skepv1.UnimplementedVolumesServer
	store   *store.Store
	engines localvolume.Engines
	checker precheck.Checker
	others  Others
	// Confirmed is standbycontroller.Controller.Confirmed. Without it, List shows an upper limit of the age of unchanged standbys.
	Confirmed *lastseen.Table
}

// Others reports the resources of containers that are not tasks, by node ID. The scheduler has the same source.
type Others interface {
	Held() (byNode map[string]*nodeset.Allocation, changed <-chan struct{})
}

// New returns a server. If the checker has only its store, the server knows only the records. others may be nil.
func New(checker precheck.Checker, others Others) *Server {
	return &Server{store: checker.Store, engines: checker.Engines, checker: checker, others: others}
}

// Move implements skepv1.VolumesServer. If the volume is on its way to the node, it returns that move, so
// that a client can repeat its request.
func (s *Server) Move(ctx context.Context, req *skepv1.MoveVolumeRequest) (*skepv1.MoveVolumeResponse, error) {
	resp := new(skepv1.MoveVolumeResponse)
	var reserved map[string]*nodeset.Allocation
	if s.others != nil {
		reserved, _ = s.others.Held()
	}
	err := s.store.Update(ctx, func(tx *store.Tx) error {
		target, err := records.FindNode(tx.View, req.GetNode())
		if err != nil {
			return err
		}
		want := replacement.MoveRequest{
			Volume: req.GetVolume(), To: target.GetId(), Replace: req.GetReplace(), Reserved: reserved[target.GetId()],
		}
		switch r := records.Get(tx.View, want.Volume); {
		case isSettledOn(r, want.To):
			return nil
		case r != nil && fulfills(r.Move, want):
			resp.MoveId = r.Move.ID
			resp.Volumes = records.OperationOf(tx.View, r.Move.ID).Names()
			return nil
		}
		resp.MoveId, resp.Volumes, err = replacement.StartMove(tx, want)
		return err
	})
	return resp, toStatus(err)
}

// isSettledOn reports whether a node has the current copy, and no move is in progress. r may be nil.
func isSettledOn(r *localvolume.Record, nodeID string) bool {
	if r == nil || r.Move != nil {
		return false
	}
	return r.State == localvolume.Placed && r.Node.ID == nodeID
}

// fulfills reports whether a move, which may be nil, does what a request asks for.
func fulfills(m *localvolume.Move, want replacement.MoveRequest) bool {
	if m == nil || m.Kind != localvolume.PlainMove || m.To.ID != want.To {
		return false
	}
	return m.Replace || !want.Replace
}

// CancelMove implements skepv1.VolumesServer.
func (s *Server) CancelMove(ctx context.Context, req *skepv1.CancelMoveRequest) (*skepv1.CancelMoveResponse, error) {
	err := s.store.Update(ctx, func(tx *store.Tx) error {
		if req.GetStack() != "" {
			return replacement.CancelRestore(tx, req.GetStack(), time.Now())
		}
		return replacement.Cancel(tx, req.GetVolume(), time.Now())
	})
	return &skepv1.CancelMoveResponse{}, toStatus(err)
}

// validName matches the names that engines accept for local volumes.
var validName = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.-]{1,254}$`)

// checkName returns an error unless a name is that of a volume, or a clean path.
func checkName(name string) error {
	isPath := localvolume.IsDirectory(name) && name == path.Clean(name)
	if !validName.MatchString(name) && !isPath {
		return errorf(errdefs.ErrInvalidArgument, "%.80q is not the name of a volume", name)
	}
	return nil
}

// Use implements skepv1.VolumesServer.
func (s *Server) Use(ctx context.Context, req *skepv1.UseVolumeRequest) (*skepv1.UseVolumeResponse, error) {
	n, err := records.FindNode(s.store.View(), req.GetNode())
	if err != nil {
		return nil, toStatus(err)
	}
	names, found := append([]string{req.GetVolume()}, req.GetWith()...), map[string]localvolume.Facts{}
	for _, name := range names {
		if err := checkName(name); err != nil {
			return nil, toStatus(err)
		}
	}
	if req.GetReserve() {
		err := s.store.Update(ctx, func(tx *store.Tx) error {
			if err := replacement.Reserve(tx, req.GetVolume(), n); err != nil {
				return err
			}
			return replacement.SetStack(tx, req.GetVolume(), req.GetStack())
		})
		return &skepv1.UseVolumeResponse{}, toStatus(err)
	}
	for _, name := range names {
		if found[name], err = s.verify(ctx, n, name); err != nil {
			return nil, toStatus(err)
		}
	}
	err = s.store.Update(ctx, func(tx *store.Tx) error {
		for _, name := range names {
			if c := records.Get(tx.View, name).CopyOn(n.GetId()); c != nil && c.Removing {
				return records.Conflict("skep is removing the copy of %s on %s, because its standby is newer", name, c.Node)
			}
			if err := replacement.Use(tx, name, n.GetId(), found[name], time.Now()); err != nil {
				return err
			}
			if err := replacement.SetStack(tx, name, req.GetStack()); err != nil {
				return err
			}
		}
		return nil
	})
	return &skepv1.UseVolumeResponse{Verified: found[names[0]].Exists}, toStatus(err)
}

// verify returns an error if a node does not have the data of a volume. It returns no facts if the node cannot
// be asked.
func (s *Server) verify(ctx context.Context, n *swarmv1.Node, volume string) (localvolume.Facts, error) {
	if s.engines == nil || tasks.NodeDown(n) {
		return localvolume.Facts{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()
	d := records.DefinitionOn(records.Services(records.Users(s.store.View())[volume]), n, volume)
	found, _, err := precheck.Find(ctx, s.engines, n.GetId(), volume, d)
	switch name := localvolume.NodeOf(n); {
	case err != nil:
		return localvolume.Facts{}, nil
	case !found.Exists:
		return found, errorf(errdefs.ErrNotFound, "node %s has no volume %s; see skep volume ls", name, volume)
	case !found.KeepsData && !found.IsFile():
		return found, errorf(errdefs.ErrConflict,
			"volume %s on %s keeps no data on that node: it is a network mount, a tmpfs, of another driver, "+
				"or a special file",
			volume, name)
	}
	return found, nil
}

// GiveUp implements skepv1.VolumesServer.
func (s *Server) GiveUp(ctx context.Context, req *skepv1.GiveUpVolumeRequest) (*skepv1.GiveUpVolumeResponse, error) {
	err := s.store.Update(ctx, func(tx *store.Tx) error { return replacement.GiveUp(tx, req.GetVolume(), time.Now()) })
	return &skepv1.GiveUpVolumeResponse{}, toStatus(err)
}

// Removed implements skepv1.VolumesServer.
func (s *Server) Removed(ctx context.Context, req *skepv1.VolumeRemovedRequest) (*skepv1.VolumeRemovedResponse, error) {
	resp := new(skepv1.VolumeRemovedResponse)
	err := s.store.Update(ctx, func(tx *store.Tx) (err error) {
		resp.Ended, err = replacement.Removed(tx, req.GetVolume(), req.GetNodeIds(), req.GetEverywhere())
		return err
	})
	return resp, toStatus(err)
}

func errorf(kind interface{ WithMessage(string) error }, format string, args ...any) error {
	return kind.WithMessage(fmt.Sprintf(format, args...))
}

// toStatus converts an error, which may be nil, into a gRPC status of the same kind.
func toStatus(err error) error {
	code := codes.Internal
	switch {
	case err == nil:
		return nil
	case errors.Is(err, store.ErrNotLeader):
		return status.Error(codes.Unavailable, "the swarm's leader has just changed; try again")
	case errors.Is(err, store.ErrLeadershipLost), errors.Is(err, context.DeadlineExceeded):
		return status.Error(codes.DeadlineExceeded,
			"too few managers have confirmed the change, so it may have been made or not; see skep volume ls")
	case errors.Is(err, context.Canceled):
		code = codes.Canceled
	case errdefs.IsInvalidArgument(err):
		code = codes.InvalidArgument
	case errdefs.IsNotFound(err):
		code = codes.NotFound
	case errdefs.IsUnavailable(err):
		code = codes.Unavailable
	case errdefs.IsConflict(err):
		code = codes.Aborted
	}
	return status.Error(code, err.Error())
}

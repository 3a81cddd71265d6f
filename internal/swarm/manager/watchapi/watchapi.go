// Package watchapi implements SwarmKit's Watch service, which streams changes of the store. Its
// clients are swarmctl, Docker Engines and skep's own event stream.
//
// Keys, the content of secrets and skep's private records are omitted, as in the Control service.
package watchapi

import (
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// Server serves from this manager's store, whether it leads or not.
type Server struct {
	swarmv1.UnimplementedWatchServer
	store *store.Store
}

var _ swarmv1.WatchServer = (*Server)(nil)

func New(s *store.Store) *Server { return &Server{store: s} }

// Watch sends an empty message when the watch has started, and then one for each transaction that
// changes selected objects. If a client reads too slowly, the call returns an error and the client
// must start again.
func (s *Server) Watch(req *swarmv1.WatchRequest, stream grpc.ServerStreamingServer[swarmv1.WatchMessage]) error {
	selected, kinds, err := selection(req.GetEntries())
	if err != nil {
		return err
	}
	var watch *store.Watch
	if from := req.GetResumeFrom(); from != nil {
		if watch, err = s.store.WatchFrom(from.GetIndex(), kinds...); err != nil {
			return status.Errorf(codes.OutOfRange, "resume watch from version %d: %v", from.GetIndex(), err)
		}
	} else {
		_, watch = s.store.Watch(kinds...)
	}
	defer watch.Close()
	if err := stream.Send(&swarmv1.WatchMessage{}); err != nil {
		return err
	}
	for {
		commit, err := watch.Next(stream.Context())
		if errors.Is(err, store.ErrLagged) {
			return status.Error(codes.Aborted, "watch: "+err.Error())
		} else if err != nil {
			return status.FromContextError(err).Err()
		}
		message := &swarmv1.WatchMessage{Version: &swarmv1.Version{Index: commit.Version}}
		for _, e := range commit.Events {
			if selected(e) && !isPrivate(e.Object) {
				message.Events = append(message.Events, eventOf(e, req.GetIncludeOldObject()))
			}
		}
		if len(message.Events) == 0 {
			continue
		}
		if err := stream.Send(message); err != nil {
			return err
		}
	}
}

package swarmstate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/anypb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// A record is stored as one of SwarmKit's resources, which older releases and Docker's managers
// keep without reading them. Its kind is skep.KIND, and its name skep.KIND/KEY.

const (
	kindPrefix = "skep."
	// payloadType is the type of a record's payload, which is JSON.
	payloadType = "skep/json"
	// maxAttempts is how often a write is tried while other managers write the same record.
	maxAttempts = 5
)

func resourceName(kind, key string) string { return kindPrefix + kind + "/" + key }

// Record implements state.Swarm.
func (s *State) Record(kind, key string) []byte {
	return s.view().Resources.ByName(resourceName(kind, key)).GetPayload().GetValue()
}

// Records implements state.Swarm.
func (s *State) Records(kind string) map[string][]byte {
	all := map[string][]byte{}
	for r := range s.view().Resources.ByKind(kindPrefix + kind) {
		all[strings.TrimPrefix(r.GetAnnotations().GetName(), resourceName(kind, ""))] = r.GetPayload().GetValue()
	}
	return all
}

// UpdateRecord implements state.Swarm.
func (s *State) UpdateRecord(ctx context.Context, kind, key string, change func(old []byte) ([]byte, error)) error {
	control, err := s.manager.Control(ctx)
	if err != nil {
		return err
	}
	if err := s.register(ctx, control, kind); err != nil {
		return leaderError(err)
	}
	// A failed attempt is repeated whatever the reason: each begins with the leader's current value,
	// so a write that was carried out before a leader failed is not repeated.
	for range maxAttempts {
		old, readErr := read(ctx, control, kind, key)
		if readErr != nil {
			return leaderError(readErr)
		}
		value, changeErr := change(old.GetPayload().GetValue())
		if changeErr != nil {
			return changeErr
		}
		if err = write(ctx, control, kind, key, old, value); err == nil {
			return nil
		}
	}
	return leaderError(err)
}

func leaderError(err error) error {
	return fmt.Errorf("write to the swarm's state: %s", status.Convert(err).Message())
}

// register creates the extension that resources of a kind need.
func (s *State) register(ctx context.Context, control swarmv1.ControlClient, kind string) error {
	if s.view().Extensions.ByName(kindPrefix+kind) != nil {
		return nil
	}
	name := &swarmv1.Annotations{Name: kindPrefix + kind}
	_, err := control.CreateExtension(ctx, &swarmv1.CreateExtensionRequest{Annotations: name})
	if status.Code(err) == codes.AlreadyExists {
		return nil
	}
	return err
}

// read returns the resource of a record as the leader has it, or nil.
func read(ctx context.Context, control swarmv1.ControlClient, kind, key string) (*swarmv1.Resource, error) {
	filters := &swarmv1.ListResourcesRequest_Filters{Names: []string{resourceName(kind, key)}}
	list, err := control.ListResources(ctx, &swarmv1.ListResourcesRequest{Filters: filters})
	if len(list.GetResources()) == 0 {
		return nil, err
	}
	return list.GetResources()[0], nil
}

// write replaces the resource old, which may be nil. It fails if the resource has changed since.
func write(ctx context.Context, control swarmv1.ControlClient, kind, key string, old *swarmv1.Resource, value []byte) (err error) {
	payload := &anypb.Any{TypeUrl: payloadType, Value: value}
	switch {
	case bytes.Equal(value, old.GetPayload().GetValue()):
	case value == nil:
		_, err = control.RemoveResource(ctx, &swarmv1.RemoveResourceRequest{ResourceId: old.GetId()})
	case old == nil:
		_, err = control.CreateResource(ctx, &swarmv1.CreateResourceRequest{
			Annotations: &swarmv1.Annotations{Name: resourceName(kind, key)}, Kind: kindPrefix + kind, Payload: payload,
		})
	default:
		_, err = control.UpdateResource(ctx, &swarmv1.UpdateResourceRequest{
			ResourceId: old.GetId(), ResourceVersion: old.GetMeta().GetVersion(), Payload: payload,
		})
	}
	return err
}

// FollowRecords calls changed at once and after each change of a record, until ctx is done. It
// returns at once if this node is not a manager.
func (s *State) FollowRecords(ctx context.Context, changed func()) {
	replica := s.manager.Store()
	for err := store.ErrLagged; replica != nil && errors.Is(err, store.ErrLagged); {
		_, watch := replica.Watch(store.KindResource)
		for err = nil; err == nil; _, err = watch.Next(ctx) {
			changed()
		}
		watch.Close()
	}
}

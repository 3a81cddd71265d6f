package swarmstate

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/grpc/status"

	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/resource"
)

// The resource of a record has the kind skep.KIND, and the name skep.KIND/KEY.

const (
	kindPrefix = "skep."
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
	// A failed attempt is repeated whatever the reason: each begins with the leader's current value,
	// so a write that was carried out before a leader failed is not repeated.
	for range maxAttempts {
		old, readErr := resource.Find(ctx, control, resourceName(kind, key))
		if readErr != nil {
			return leaderError(readErr)
		}
		value, changeErr := change(old.GetPayload().GetValue())
		if changeErr != nil {
			return changeErr
		}
		if err = resource.Replace(ctx, control, kindPrefix+kind, resourceName(kind, key), old, value); err == nil {
			return nil
		}
	}
	return leaderError(err)
}

func leaderError(err error) error {
	return fmt.Errorf("write to the swarm's state: %s", status.Convert(err).Message())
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

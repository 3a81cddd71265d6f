package orchestrator

import (
	"context"
	"errors"
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
)

// agents simulates the scheduler and all nodes in a store: each task is assigned at once, and
// follows its desired state at once, unless it is one of those that fail.
type agents struct {
	store *store.Store
	nodes []string
	fails func(t *swarmv1.Task) bool
	next  int
}

func (a *agents) run(t testing.TB) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	_, watch := a.store.Watch(store.KindTask)
	go func() {
		defer close(ended)
		if err := a.follow(ctx, watch); !errors.Is(err, context.Canceled) {
			t.Errorf("the nodes stopped: %v", err)
		}
	}()
	return func() {
		cancel()
		<-ended
	}
}

func (a *agents) follow(ctx context.Context, watch *store.Watch) error {
	over, cancel := context.WithCancel(ctx)
	cancel()
	for {
		var changed []*swarmv1.Task
		commit, err := watch.Next(ctx)
		for ; err == nil; commit, err = watch.Next(over) {
			for _, e := range commit.Events {
				if t, ok := e.Object.(*swarmv1.Task); ok && e.Action != store.Remove {
					changed = append(changed, t)
				}
			}
		}
		if ctx.Err() != nil || errors.Is(err, store.ErrLagged) {
			return err
		}
		for len(changed) > 0 {
			n := min(len(changed), 1000)
			if err := a.work(ctx, changed[:n]); err != nil {
				return err
			}
			changed = changed[n:]
		}
	}
}

func (a *agents) work(ctx context.Context, changed []*swarmv1.Task) error {
	return a.store.Update(ctx, func(tx *store.Tx) error {
		for _, t := range changed {
			now := tx.Tasks.Get(t.GetId())
			if now == nil {
				continue
			}
			node, state := a.react(now)
			if state == now.GetStatus().GetState() {
				continue
			}
			now = store.Copy(now)
			now.NodeId = node
			now.Status = &swarmv1.TaskStatus{State: state, Timestamp: timestamppb.Now(), Message: extension.Ready.Message()}
			if err := tx.Update(now); err != nil {
				return err
			}
		}
		return nil
	})
}

func (a *agents) react(t *swarmv1.Task) (node string, state swarmv1.TaskState) {
	node, state = t.GetNodeId(), t.GetStatus().GetState()
	switch wanted := t.GetDesiredState(); {
	case state > stateRunning:
	case state < stateAssigned:
		if node == "" {
			node = a.nodes[a.next%len(a.nodes)]
			a.next++
		}
		state = stateAssigned
	case wanted > stateComplete:
		state = stateShutdown
	case wanted == stateReady:
		state = stateReady
	case a.fails != nil && a.fails(t):
		state = stateFailed
	default:
		state = stateRunning
	}
	return node, state
}

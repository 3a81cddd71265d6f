// Package swarmstate gives the Docker API of all nodes what the managers have accepted and stored:
// roles, tasks, networks, and records of users' requests. It asks an engine only to compare it with a record.
package swarmstate

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/runoptions"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// Manager is the manager of this node.
type Manager interface {
	// Store returns the manager's replica, or nil if this node is not a manager.
	Store() *store.Store
	// CatchUp blocks until the replica has all committed changes.
	CatchUp(context.Context) error
	// Control returns a client that forwards calls to the leader.
	Control(context.Context) (swarmv1.ControlClient, error)
	// Volumes is like Control, for the Volumes service.
	Volumes(context.Context) (skepv1.VolumesClient, error)
}

// State implements state.Swarm. On a node that is not a manager, it is empty.
type State struct {
	manager Manager
	engines localvolume.Engines
	empty   *store.View
}

var _ state.Swarm = (*State)(nil)

// New returns the state of a manager.
func New(manager Manager, engines localvolume.Engines) *State {
	return &State{manager: manager, engines: engines, empty: store.New().View()}
}

func (s *State) view() *store.View {
	if replica := s.manager.Store(); replica != nil {
		return replica.View()
	}
	return s.empty
}

// answerTimeout limits the wait for the leader's confirmation, or for a node's facts. It outlasts an election.
const answerTimeout = 10 * time.Second

// CatchUp implements state.Swarm.
func (s *State) CatchUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	if err := s.manager.CatchUp(ctx); err != nil {
		return state.Errorf(errdefs.ErrUnavailable, "the managers cannot confirm what services need: %v", err)
	}
	return nil
}

// HasNode implements state.Swarm.
func (s *State) HasNode(nodeID string) bool { return s.view().Nodes.Get(nodeID) != nil }

// IsManager implements state.Swarm.
func (s *State) IsManager(nodeID string) bool { return swarmv1.IsManager(s.view().Nodes.Get(nodeID)) }

// TaskGPUs implements state.Swarm.
func (s *State) TaskGPUs(nodeID string) map[string]string {
	users := map[string]string{}
	for t := range s.view().Tasks.ByNode(nodeID) {
		for _, r := range t.GetAssignedGenericResources() {
			if gpu := r.GetNamedResourceSpec(); runoptions.IsGPU(gpu.GetKind()) && tasks.Occupies(t) {
				users[gpu.GetValue()] = swarmv1.TaskName(t)
			}
		}
	}
	return users
}

// Network implements state.Swarm.
func (s *State) Network(ref string) (id, name string) {
	n := s.view().Networks.Find(ref)
	id, name = n.GetId(), n.GetSpec().GetAnnotations().GetName()
	if ref != id && ref != name {
		return "", "" // engines, unlike the store, distinguish upper and lower case
	}
	return id, name
}

// NetworkByPrefix implements state.Swarm.
func (s *State) NetworkByPrefix(prefix string) string {
	found := slices.Collect(s.view().Networks.Prefix(prefix))
	if len(found) != 1 || prefix == "" {
		return ""
	}
	return found[0].GetSpec().GetAnnotations().GetName()
}

// NetworkConfig implements state.Swarm.
func (s *State) NetworkConfig(ref string) string {
	id, _ := s.Network(ref)
	return s.view().Networks.Get(id).GetSpec().GetNetwork()
}

// Service returns the service with this ID, or nil.
func (s *State) Service(id string) *swarmv1.Service { return s.view().Services.Get(id) }

// Services returns all services.
func (s *State) Services() iter.Seq[*swarmv1.Service] { return s.view().Services.All() }

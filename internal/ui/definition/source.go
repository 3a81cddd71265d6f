// Package definition describes a service for its page: its settings in words, how they differ from the previous
// version, what nodes lack for a task that waits, and which changes can succeed. Views have only a part of each spec,
// so a [Source] reads the rest, and asks the managers for the lacks. Everything else is a pure function.
package definition

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/api/swarmapi/convert"
	"github.com/skep/skep/internal/swarm/model/fit"
	"github.com/skep/skep/internal/ui/model"
)

// API is the part of the Docker API that a Source uses.
type API interface {
	ServiceInspect(context.Context, string, client.ServiceInspectOptions) (client.ServiceInspectResult, error)
	TaskList(context.Context, client.TaskListOptions) (client.TaskListResult, error)
	Fit(ctx context.Context, serviceID string, taskIDs ...string) (fit.Answer, error)
}

const (
	// readTimeout is how long a page waits for one answer.
	readTimeout = 3 * time.Second
	// retryInterval is the time after a failed request in which it is not repeated.
	retryInterval = 5 * time.Second
	// maxServices and maxTasks limit the cache. A full cache starts again empty.
	maxServices = 256  // more than the rows of a list, which may each need a service
	maxTasks    = 5000 // for each service
)

// Source reads the definitions of services, once for each version.
type Source struct {
	api API

	mu       sync.Mutex
	services map[string]*entry // by ID; guarded by mu
}

// entry is the cache for one version of a service. Source.mu guards its fields.
type entry struct {
	updated    time.Time // identifies the version
	definition *Definition
	err        error // of the last request
	failed     time.Time
	upToDate   map[taskKey]bool
}

// taskKey has the state, because managers ignore changed constraints once a task is prepared.
type taskKey struct{ id, state string }

// Definition is one version of a service, as the user may see it. It is immutable.
type Definition struct {
	spec     *swarmv1.ServiceSpec
	previous *swarmv1.ServiceSpec // nil if there is none
	raw      []byte               // the API's answer
}

// NewSource returns a Source with an empty cache.
func NewSource(api API) *Source { return &Source{api: api, services: map[string]*entry{}} }

// entryOf returns the entry for the version of a service. s.mu must be held.
func (s *Source) entryOf(service *model.Service) *entry {
	e := s.services[service.ID]
	if e == nil && len(s.services) >= maxServices {
		clear(s.services)
	}
	if e == nil || !e.updated.Equal(service.Updated) {
		e = &entry{updated: service.Updated, upToDate: map[taskKey]bool{}}
		s.services[service.ID] = e
	}
	return e
}

func (e *entry) hasJustFailed() bool { return e.err != nil && time.Since(e.failed) < retryInterval }

// Get returns the definition of a service.
func (s *Source) Get(ctx context.Context, service *model.Service) (*Definition, error) {
	s.mu.Lock()
	e := s.entryOf(service)
	cached := *e
	s.mu.Unlock()
	if cached.definition != nil {
		return cached.definition, nil
	}
	if cached.hasJustFailed() {
		return nil, cached.err
	}
	d, err := s.inspect(ctx, service.ID)
	s.mu.Lock()
	defer s.mu.Unlock()
	if ctx.Err() == nil { // a browser that leaves says nothing about the API
		e.definition, e.err, e.failed = d, err, time.Now()
	}
	return d, err
}

func (s *Source) inspect(ctx context.Context, id string) (*Definition, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	found, err := s.api.ServiceInspect(ctx, id, client.ServiceInspectOptions{})
	if err != nil {
		return nil, fmt.Errorf("inspect the service: %w", err)
	}
	d := &Definition{spec: stored(found.Service.Spec), raw: found.Raw}
	if previous := found.Service.PreviousSpec; previous != nil {
		d.previous = stored(*previous)
	}
	return d, nil
}

func stored(spec swarm.ServiceSpec) *swarmv1.ServiceSpec {
	out, _ := convert.StoredServiceSpec(spec, nil) // an error leaves the other fields valid
	return out
}

// Version says whether a task runs the present definition of its service. It is empty if that is unknown.
type Version string

// The values of Version.
const (
	Current Version = "current"
	Old     Version = "old"
)

// Versions returns the versions of some tasks by their IDs while their service is in an update or rollback, and
// otherwise nil. Only the managers can tell, so it asks them about the tasks that it has not seen in their states.
func (s *Source) Versions(ctx context.Context, service *model.Service, tasks []*model.Task) map[string]Version {
	if !isChanging(service) {
		return nil
	}
	versions := map[string]Version{}
	note := func(t *model.Task, upToDate bool) {
		versions[t.ID] = Old
		if upToDate {
			versions[t.ID] = Current
		}
	}
	var unknown []*model.Task
	s.mu.Lock()
	e := s.entryOf(service)
	for _, t := range tasks {
		if upToDate, ok := e.upToDate[taskKey{t.ID, t.State}]; ok {
			note(t, upToDate)
		} else {
			unknown = append(unknown, t)
		}
	}
	hasJustFailed := e.hasJustFailed()
	s.mu.Unlock()
	if len(unknown) == 0 || hasJustFailed {
		return versions
	}

	upToDate, err := s.listUpToDate(ctx, service.ID, unknown)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		e.err, e.failed = err, time.Now()
		return versions
	}
	if len(e.upToDate) > maxTasks {
		clear(e.upToDate)
	}
	for _, t := range unknown {
		e.upToDate[taskKey{t.ID, t.State}] = upToDate[t.ID]
		note(t, upToDate[t.ID])
	}
	return versions
}

func isChanging(s *model.Service) bool {
	if s.Update == nil {
		return false
	}
	state := swarm.UpdateState(s.Update.State)
	return state != swarm.UpdateStateCompleted && state != swarm.UpdateStateRollbackCompleted
}

// listUpToDate returns the IDs of those tasks that match the spec of their service.
func (s *Source) listUpToDate(ctx context.Context, service string, tasks []*model.Task) (map[string]bool, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	filters := make(client.Filters).Add("service", service).Add("_up-to-date", "true")
	for _, t := range tasks {
		filters.Add("id", t.ID)
	}
	found, err := s.api.TaskList(ctx, client.TaskListOptions{Filters: filters})
	if err != nil {
		return nil, fmt.Errorf("list the tasks: %w", err)
	}
	ids := map[string]bool{}
	for i := range found.Items {
		ids[found.Items[i].ID] = true
	}
	return ids, nil
}

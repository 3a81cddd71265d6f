package tasks

import (
	"context"
	"fmt"
	"time"

	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/lib/backoff"
)

// API is the part of the Docker API that Move needs. *client.Client implements it.
type API interface {
	SwarmInspect(context.Context, client.SwarmInspectOptions) (client.SwarmInspectResult, error)
	SwarmUpdate(context.Context, client.SwarmUpdateOptions) (client.SwarmUpdateResult, error)
	NodeList(context.Context, client.NodeListOptions) (client.NodeListResult, error)
	NodeUpdate(context.Context, string, client.NodeUpdateOptions) (client.NodeUpdateResult, error)
	NodeRemove(context.Context, string, client.NodeRemoveOptions) (client.NodeRemoveResult, error)
	ServiceList(context.Context, client.ServiceListOptions) (client.ServiceListResult, error)
	ServiceUpdate(context.Context, string, client.ServiceUpdateOptions) (client.ServiceUpdateResult, error)
	TaskList(context.Context, client.TaskListOptions) (client.TaskListResult, error)
	NetworkList(context.Context, client.NetworkListOptions) (client.NetworkListResult, error)
}

// Options configures Move. The zero value is valid.
type Options struct {
	// AtOnce is the number of services that are updated at a time; 0 means 1.
	AtOnce int
	// First has the names of the services that are moved before all others. A program that looks up a
	// service only once, when it starts, should move before that service: see docs/moving-from-docker.md.
	First []string
	// Report is called with a sentence for each step; may be nil.
	Report func(sentence string)
}

const (
	// pollInterval is the time between two looks at the swarm, if that takes less than a tenth of it.
	pollInterval = time.Second
	// maxFailures is the number of failed requests in a row after which Move gives up.
	maxFailures = 30
)

// Move moves all tasks from engines to skep's nodes, and returns when the engines have left the swarm.
// After an error or an interruption it can be called again, and continues. It returns a *ProblemsError
// before it has changed anything if the tasks cannot move.
func Move(ctx context.Context, api API, o Options) error {
	m := &mover{api: api, report: o.Report}
	if m.report == nil {
		m.report = func(string) {}
	}
	for failures := 0; ; {
		began := time.Now()
		s, err := read(ctx, api)
		pause := max(pollInterval, 10*time.Since(began)) // a large swarm has long lists
		if err == nil {
			var p plan
			if p, err = next(s, o); err != nil {
				return err
			}
			if p.done {
				return nil
			}
			if len(p.steps) == 0 {
				m.say(p.waitsFor)
			}
			err = m.carryOut(ctx, p.steps)
		}
		if failures++; err == nil {
			failures = 0
		}
		if failures >= maxFailures {
			return fmt.Errorf("move tasks from engines: %w", err)
		}
		if err := backoff.Sleep(ctx, pause); err != nil {
			return err
		}
	}
}

// mover carries out plans.
type mover struct {
	api    API
	report func(string)
	last   string // the last sentence reported
}

func (m *mover) say(sentence string) {
	if sentence != "" && sentence != m.last {
		m.report(sentence)
		m.last = sentence
	}
}

// carryOut returns the first error. What users have changed meanwhile is planned again.
func (m *mover) carryOut(ctx context.Context, steps []step) error {
	for _, s := range steps {
		if err := s.do(ctx, m.api); err != nil {
			return fmt.Errorf("%s: %w", s.what, err)
		}
		m.say(s.what)
	}
	return nil
}

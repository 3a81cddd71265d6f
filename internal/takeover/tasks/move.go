package tasks

import (
	"context"
	"time"

	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/takeover/loop"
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
	SecretList(context.Context, client.SecretListOptions) (client.SecretListResult, error)
}

// Options configures Move. The zero value is valid.
type Options struct {
	// AtOnce is the number of services that are updated at a time; 0 means 1.
	AtOnce int
	// First has the names of the services that are moved before all others. A program that looks up a
	// service only once, when it starts, should move before that service.
	First []string
	// Report is called with a sentence for each step; may be nil.
	Report func(sentence string)
}

const (
	// pollInterval is the minimum pause between polls.
	pollInterval = time.Second
	// costFactor is the pause after a slow poll, as a multiple of its duration: a large swarm has long lists.
	costFactor = 10
)

// Move moves all tasks from engines to skep's nodes, and returns when the engines have left the swarm.
// After an error or an interruption it can be called again, and continues. It returns a *ProblemsError
// before it has changed anything if the tasks cannot move.
func Move(ctx context.Context, api API, o Options) error {
	l := loop.Loop[*state]{
		Read:       func(ctx context.Context) (*state, error) { return read(ctx, api) },
		Plan:       func(s *state) ([]loop.Step, error) { return next(s, o) },
		Report:     o.Report,
		Interval:   pollInterval,
		CostFactor: costFactor,
	}
	_, err := l.Run(ctx)
	return err
}

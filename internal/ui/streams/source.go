package streams

import (
	"cmp"
	"context"
	"io"
	"slices"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/ui/model"
)

// source is a log that Docker can send.
type source struct {
	Title string
	Home  string // address of the page of what writes it; "" if there is none
	Tasks bool   // lines are from several tasks, which details name
	tty   bool   // Docker sends lines as they are, and not in frames for each output
	open  func(context.Context, options) (io.ReadCloser, error)
	names *taskNames
	task  string // the ID, in the log of one task

	// The merged log of a stack has these instead of open. Its Title is the name of the stack.
	parts    []*source  // the logs of the services that the stack had at first
	feed     model.Feed // shows the services that are added later
	findPart finder     // returns the log of such a service
}

type options struct {
	follow bool
	tail   string // number of lines of each task, or "all"
	since  string // time in RFC 3339; "" for the beginning
}

type finder func(ctx context.Context, id string) (*source, error)

func (h *handler) serviceLog(ctx context.Context, id string) (*source, error) {
	found, err := h.api.ServiceInspect(ctx, id, client.ServiceInspectOptions{})
	if err != nil {
		return nil, err
	}
	return &source{
		Title: found.Service.Spec.Name, Home: "/services/" + found.Service.ID, Tasks: true, tty: hasTTY(&found.Service.Spec.TaskTemplate),
		names: &taskNames{feed: h.feed, service: found.Service.ID},
		open: func(ctx context.Context, o options) (io.ReadCloser, error) {
			return h.api.ServiceLogs(ctx, id, client.ServiceLogsOptions{
				ShowStdout: true, ShowStderr: true, Timestamps: true, Details: true, Follow: o.follow, Tail: o.tail, Since: o.since,
			})
		},
	}, nil
}

func (h *handler) taskLog(ctx context.Context, id string) (*source, error) {
	found, err := h.api.TaskInspect(ctx, id, client.TaskInspectOptions{})
	if err != nil {
		return nil, err
	}
	names := &taskNames{feed: h.feed, service: found.Task.ServiceID}
	return &source{
		Title: names.of(id), Home: "/tasks/" + found.Task.ID, tty: hasTTY(&found.Task.Spec), names: names,
		task: found.Task.ID,
		open: func(ctx context.Context, o options) (io.ReadCloser, error) {
			return h.api.TaskLogs(ctx, id, client.TaskLogsOptions{
				ShowStdout: true, ShowStderr: true, Timestamps: true, Follow: o.follow, Tail: o.tail, Since: o.since,
			})
		},
	}, nil
}

// downNodes returns the names of the nodes that are down and have tasks of the log. Docker says nothing of them in a
// log that is followed.
func (s *source) downNodes(view *model.View) []string {
	var names []string
	for _, part := range s.parts {
		names = append(names, part.downNodes(view)...)
	}
	if s.names != nil {
		for _, t := range cmp.Or(view.Service(s.names.service), &model.Service{}).Tasks {
			isIncluded := t.Container != "" && (s.task == "" || s.task == t.ID)
			if isIncluded && t.Node != nil && t.Node.Health() == model.Failed {
				names = append(names, t.Node.Name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func hasTTY(t *swarm.TaskSpec) bool { return t.ContainerSpec != nil && t.ContainerSpec.TTY }

func (h *handler) containerLog(ctx context.Context, id string) (*source, error) {
	found, err := h.api.ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	if err != nil {
		return nil, err
	}
	name, _, err := h.nameOf(ctx, id)
	return &source{
		Title: name, tty: found.Container.Config != nil && found.Container.Config.Tty,
		open: func(ctx context.Context, o options) (io.ReadCloser, error) {
			return h.api.ContainerLogs(ctx, id, client.ContainerLogsOptions{
				ShowStdout: true, ShowStderr: true, Timestamps: true, Follow: o.follow, Tail: o.tail, Since: o.since,
			})
		},
	}, err
}

// taskNames finds the names of a service's tasks. New tasks appear while a log is followed.
type taskNames struct {
	feed    model.Feed
	service string
	version uint64 // of the view that the names are from
	names   map[string]string
}

// of returns the name of a task with its node, or the beginning of its ID if the view lacks it.
func (n *taskNames) of(id string) string {
	if name, ok := n.names[id]; ok {
		return name
	}
	if view := n.feed.View(); n.names == nil || view.Version != n.version {
		n.version, n.names = view.Version, map[string]string{}
		for _, s := range view.Services {
			if s.ID == n.service {
				n.add(s.Tasks)
			}
		}
	}
	if name, ok := n.names[id]; ok {
		return name
	}
	return id[:min(len(id), 12)]
}

func (n *taskNames) add(tasks []*model.Task) {
	for _, t := range tasks {
		n.names[t.ID] = t.Name
		if t.Node != nil {
			n.names[t.ID] += " on " + t.Node.Name
		}
	}
}

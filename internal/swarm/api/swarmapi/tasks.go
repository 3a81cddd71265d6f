package swarmapi

import (
	"net/http"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/api/swarmapi/convert"
)

func listTasks(c call, w http.ResponseWriter, r *http.Request) error {
	f, err := filtersOf(r, "_up-to-date", "desired-state", "id", "label", "name", "node", "runtime", "service")
	if err != nil {
		return err
	}
	chosen, err := taskFilters(c, f)
	if err != nil {
		return err
	}
	all, err := c.control.ListTasks(c.ctx, &swarmv1.ListTasksRequest{Filters: chosen})
	if err != nil {
		return err
	}
	shown, err := c.withPortConflicts(all.GetTasks()...)
	if err != nil {
		return err
	}
	return writeList(w, shown, newTaskList().write)
}

// taskFilters converts the filters of a task list. It resolves the names of services and
// nodes, because the manager filters by ID.
func taskFilters(c call, f apifilter.Args) (*swarmv1.ListTasksRequest_Filters, error) {
	out := &swarmv1.ListTasksRequest_Filters{IdPrefixes: f.Get("id"), NamePrefixes: f.Get("name"), Labels: labelFilter(f, "label"), Runtimes: runtimes(f)}
	var err error
	if out.UpToDate, err = f.GetBool("_up-to-date", false); err != nil {
		return nil, err
	}
	if out.ServiceIds, err = idsOf(c, f.Get("service"), findService); err != nil {
		return nil, err
	}
	if out.NodeIds, err = idsOf(c, f.Get("node"), findNode); err != nil {
		return nil, err
	}
	for _, given := range f.Get("desired-state") {
		state, ok := convert.ParseEnum[swarmv1.TaskState](swarmv1.TaskState_value, given)
		if !ok {
			return nil, dockerapi.Invalid("invalid filter 'desired-state=%s'", given)
		}
		out.DesiredStates = append(out.DesiredStates, state)
	}
	return out, nil
}

func idsOf[T object](c call, refs []string, find func(call) (T, error)) ([]string, error) {
	var ids []string
	for _, ref := range refs {
		c.ref = ref
		found, err := find(c)
		if err != nil {
			return nil, err
		}
		ids = append(ids, found.GetId())
	}
	return ids, nil
}

func findTask(c call) (*swarmv1.Task, error) {
	return lookup[*swarmv1.Task]{
		kind: "task",
		get: func(id string) (*swarmv1.Task, error) {
			found, err := c.control.GetTask(c.ctx, &swarmv1.GetTaskRequest{TaskId: id})
			return found.GetTask(), err
		},
		list: func(names, prefixes []string) ([]*swarmv1.Task, error) {
			f := &swarmv1.ListTasksRequest_Filters{Names: names, IdPrefixes: prefixes}
			all, err := c.control.ListTasks(c.ctx, &swarmv1.ListTasksRequest{Filters: f})
			return all.GetTasks(), err
		},
	}.find(c)
}

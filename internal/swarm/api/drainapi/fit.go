package drainapi

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/model/fit"
)

func (s Router) fit(w http.ResponseWriter, r *http.Request, vars map[string]string) error {
	view, _, err := s.current(r.Context())
	if err != nil {
		return err
	}
	user := access.UserOf(r.Context())
	service := view.Services.Get(vars["id"])
	if service == nil || !user.Sees(service.GetSpec().GetAnnotations().GetLabels()) {
		return errdefs.ErrNotFound.WithMessage("no service has the ID " + vars["id"])
	}
	var answer fit.Answer
	query := r.URL.Query()
	preview := s.Scheduler.Preview(view, time.Now())
	switch {
	case query.Has("task"):
		for t := range view.Tasks.ByService(service.GetId()) {
			if slices.Contains(query["task"], t.GetId()) {
				answer.Nodes = append(answer.Nodes, preview.Fit(service, t)...)
			}
		}
	case !query.Has("nanocpus") && !query.Has("memory"):
		answer.Nodes = preview.FitAnother(service)
	case !user.IsAdmin() && user.Role != access.Deployer: // repeated questions would reveal the reservations of all stacks
		return access.Denied("a question about other reservations needs the role %s", access.Deployer)
	default:
		cpus, cpuErr := strconv.ParseUint(query.Get("nanocpus"), 10, 63)
		memory, memoryErr := strconv.ParseUint(query.Get("memory"), 10, 63)
		if cpuErr != nil || memoryErr != nil {
			return errdefs.ErrInvalidArgument.WithMessage("nanocpus and memory must both be whole numbers, 0 or more")
		}
		answer.Waiting = preview.WaitingWith(service, int64(cpus), int64(memory))
	}
	// Shorter names come first, so that n2 precedes n10.
	slices.SortStableFunc(answer.Nodes, func(a, b fit.Node) int { return cmp.Or(len(a.Name)-len(b.Name), cmp.Compare(a.Name, b.Name)) })
	if !user.SeesAll() {
		hideAmounts(answer.Nodes)
	}
	return dockerapi.WriteJSON(w, http.StatusOK, answer)
}

// hideAmounts removes the numbers that show how much other stacks reserve.
func hideAmounts(nodes []fit.Node) {
	for i, n := range nodes {
		nodes[i].Room = 0
		for j, l := range n.Lacks {
			if l.Kind == fit.Resources {
				n.Lacks[j].Has = "less is unreserved"
				n.Lacks[j].Free = 0
			}
		}
	}
}

// Package statusapi has the route of skep status. Package statusreport makes the answer, and package swarmstatus has the
// path and the JSON types.
package statusapi

import (
	"context"
	"net/http"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/model/swarmstatus"
	"github.com/skep/skep/internal/swarm/ops/doctor"
	"github.com/skep/skep/internal/swarm/ops/statusreport"
)

// confirmTime is how long the manager waits for the leader. Together with doctor.GlanceTime, it stays below a second.
const confirmTime = 200 * time.Millisecond

// Router implements dockerapi.Router.
type Router struct {
	Doctor *doctor.Doctor
	// CatchUp blocks until this manager has all changes that the leader had at the call.
	CatchUp func(context.Context) error
}

// Routes implements dockerapi.Router.
func (s Router) Routes() []dockerapi.Route {
	return []dockerapi.Route{{Method: http.MethodGet, Path: swarmstatus.Path, Handler: s.status}}
}

// status needs no leader: a user wants it most when the swarm has none.
func (s Router) status(w http.ResponseWriter, r *http.Request, _ map[string]string) error {
	confirming, cancel := context.WithTimeout(r.Context(), confirmTime)
	defer cancel()
	leaderErr := s.CatchUp(confirming)
	facts, report, isManager := s.Doctor.Glance(r.Context())
	if !isManager {
		return errdefs.ErrUnavailable.WithMessage("this node runs no manager of a swarm, and only managers know the stacks; " +
			"ask a manager, or run skep doctor to examine this node")
	}
	status := statusreport.New(facts, report)
	status.IsUnconfirmed = leaderErr != nil
	statusreport.Limit(&status, access.UserOf(r.Context()))
	return dockerapi.WriteJSON(w, http.StatusOK, status)
}

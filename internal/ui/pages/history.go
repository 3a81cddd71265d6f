package pages

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"time"

	"github.com/skep/skep/internal/deploy"
	"github.com/skep/skep/internal/swarm/model/history"
	"github.com/skep/skep/internal/ui/model"
)

// stackHistory is the last deploys of a stack, and the last failovers, moves and imports of its data.
type stackHistory struct {
	history.History
	Problem string // why it cannot be read
}

// lossNoticeTime is how long the page of a stack begins with a failover that has lost writes.
const lossNoticeTime = 24 * time.Hour

// RecentLoss returns the last failover that has lost writes, or nil if there was none lately.
func (h *stackHistory) RecentLoss() *history.Event {
	for i, e := range h.Events {
		if !e.LostAfter.IsZero() && time.Since(e.Time) < lossNoticeTime {
			return &h.Events[i]
		}
	}
	return nil
}

// WayBack returns the number of the deploy that undoes the last one if that has left the stack changed in part, or else 0.
func (h *stackHistory) WayBack() int {
	if len(h.Deploys) == 0 || h.Deploys[0].Outcome == history.OK || h.Deploys[0].Outcome == history.RolledBack {
		return 0
	}
	return h.Previous()
}

// rollbackPage has the plan for the return of a stack to a deploy.
type rollbackPage struct {
	proposal
	Stack  string
	Number int
}

// historyOf returns nil if the swarm keeps no histories.
func (h *handler) historyOf(ctx context.Context, v *model.View, stack string) *stackHistory {
	if !v.Skep || h.options.Deployments == nil {
		return nil
	}
	found, err := h.options.Deployments.History(ctx, stack)
	switch {
	case errors.Is(err, deploy.ErrNoHistory):
		return nil
	case err != nil:
		return &stackHistory{Problem: err.Error()}
	}
	return &stackHistory{History: found}
}

// userName returns the user of a deploy. The managers record clients of their socket by number.
func userName(recorded string) string {
	if recorded == "uid 0" {
		return "root"
	}
	return recorded
}

func outcomeState(o history.Outcome) state {
	switch o {
	case history.OK:
		return state{model.Healthy, string(o)}
	case history.Unfinished:
		return state{model.Waiting, string(o)}
	}
	return state{model.Failed, string(o)}
}

// rollback shows the plan of a rollback, or starts it like [handler.deploy].
func (h *handler) rollback(w http.ResponseWriter, r *http.Request) {
	number, err := strconv.Atoi(r.PathValue("number"))
	if err != nil || number < 1 {
		h.writeDeploy(w, http.StatusNotFound, "no-deploy", "There is no such deploy.")
		return
	}
	p := &rollbackPage{Stack: r.PathValue("stack"), Number: number}
	p.Prepared, err = h.options.Deployments.PrepareRollback(r.Context(), p.Stack, number)
	if status := h.startIfApproved(w, r, &p.proposal, err); status != http.StatusSeeOther {
		h.writeDeploy(w, status, "rollback", p)
	}
}

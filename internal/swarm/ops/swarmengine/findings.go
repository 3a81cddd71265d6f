package swarmengine

import (
	"slices"
	"strings"

	"github.com/skep/skep/internal/swarm/model/finding"
)

// Findings returns those of the Warnings that skep doctor does not learn from the nodes themselves.
func (e *Engine) Findings() (all []finding.Finding) {
	moves := e.cluster.Rescheduler
	for _, warning := range slices.Concat(e.pausedTasks(), moves.Unrecorded(), moves.FailedMoves()) {
		all = append(all, finding.Finding{
			Check: finding.Container, Cause: strings.TrimSuffix(warning, ".") + ".",
			Remedy: "Find the containers with docker ps --all on a manager.",
		})
	}
	return all
}

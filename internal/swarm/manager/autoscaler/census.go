package autoscaler

import (
	"iter"
	"math"
	"slices"
	"strings"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// census has the replicas of a service by their condition.
type census struct {
	replicas     uint64
	warm         []*swarmv1.Task // one task of each warm replica
	cold, broken uint64
	// updating is set while an update or rollback is in progress.
	updating bool
}

// condition is how much a replica contributes to its service. Of two tasks in a slot, the higher one counts.
type condition uint8

const (
	// A broken replica crashes, has been given up, or waits for its own node. Another one can do its work.
	broken condition = iota
	// A starting replica is new, and may wait for a node or another service. Another one would wait, too.
	starting
	// A cold replica has run for less than warmUp.
	cold
	warm
)

// takeCensus classifies the replicas of a service. all has its tasks.
func takeCensus(s *swarmv1.Service, all iter.Seq[*swarmv1.Task], now time.Time) census {
	state := s.GetUpdateStatus().GetState()
	c := census{
		replicas: s.GetSpec().GetReplicated().GetReplicas(),
		updating: state == swarmv1.UpdateStatus_UPDATING || state == swarmv1.UpdateStatus_ROLLBACK_STARTED,
	}
	hasIdentity := localvolume.SlotsHaveIdentity(s)
	slots := map[uint64]condition{}
	for t := range all {
		if t.GetDesiredState() == swarmv1.TaskState_REMOVE {
			continue
		}
		is := conditionOf(t, hasIdentity, now)
		if is == warm && slots[t.GetSlot()] != warm {
			c.warm = append(c.warm, t)
		}
		slots[t.GetSlot()] = max(slots[t.GetSlot()], is)
	}
	for _, is := range slots {
		switch is {
		case broken:
			c.broken++
		case cold:
			c.cold++
		}
	}
	return c
}

func conditionOf(t *swarmv1.Task, hasIdentity bool, now time.Time) condition {
	state := t.GetStatus().GetState()
	switch {
	case !tasks.Wanted(t) || tasks.Ended(t):
		return broken
	case state == swarmv1.TaskState_RUNNING && now.Sub(t.GetStatus().GetAppliedAt().AsTime()) >= warmUp:
		return warm
	case extension.NotesOf(t).Restarts > 0, hasIdentity && state == swarmv1.TaskState_PENDING:
		return broken
	case state == swarmv1.TaskState_RUNNING:
		return cold
	}
	return starting
}

// sample returns the tasks to measure: the same ones each time, as far as possible.
func (c census) sample() []*swarmv1.Task {
	byID := func(a, b *swarmv1.Task) int { return strings.Compare(a.GetId(), b.GetId()) } // IDs are random
	return slices.SortedFunc(slices.Values(c.warm), byID)[:min(len(c.warm), maxMeasured)]
}

// recommend returns the number of replicas that is right if the warm ones have the given use; 1 is the wanted
// use. The number at most doubles.
func (c census) recommend(use float64) uint64 {
	needed := uint64(math.Ceil(min(float64(len(c.warm))*use, 2*float64(c.replicas))))
	switch {
	case use > 1+tolerance:
		// The limit on spares ends the growth if each new replica crashes, too.
		spares := min(c.broken, needed)
		return min(max(needed+spares, c.replicas), 2*c.replicas)
	case use < 1-tolerance && !c.updating:
		// Whichever of the running or broken replicas are removed, enough warm ones remain.
		return min(max(needed, 1)+c.cold+c.broken, c.replicas)
	}
	return c.replicas
}

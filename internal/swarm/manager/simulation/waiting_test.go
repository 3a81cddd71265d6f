package simulation

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/startorder"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes"
	"github.com/skep/skep/internal/swarm/model/constraint"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// quietPeriod is how long records must stay the same. A move that cannot succeed is tried again at growing
// intervals, which soon exceed this.
const quietPeriod = 45 * time.Second

// maxRetryDelay is the longest of these intervals, according to docs/design/volume-records.md.
const maxRetryDelay = 16 * time.Minute

// convergenceLimit returns how long the swarm may take to reach its desired state. That is longer if a move has failed
// so often that its next attempt comes later: until then, the task shows the last failure.
func (w *simulatedSwarm) convergenceLimit() time.Duration {
	limit := 20 * time.Minute // an update that tolerates closed ports waits two minutes on each node
	for r := range volumes.All(w.log.committedStore.View()) {
		if at := volumes.RetryAt(r, time.Now()); !at.IsZero() {
			limit = max(limit, min(time.Until(at), maxRetryDelay)+time.Minute)
		}
	}
	return limit
}

// unsettled is like unfinished, and also requires that the records of volumes have stopped changing.
func (w *simulatedSwarm) unsettled(view *store.View) string {
	w.storage.mu.Lock()
	changed := w.storage.recordChanged
	w.storage.mu.Unlock()
	if time.Since(changed) < quietPeriod {
		return "the records of volumes keep changing"
	}
	return cmp.Or(w.unfinished(view), unbalanced(view), starved(view))
}

// unfinishedVolumes returns a move that goes on, or a task with volumes that waits without a true reason.
func (w *simulatedSwarm) unfinishedVolumes(view *store.View) string {
	for r := range volumes.All(view) {
		if r.Move != nil {
			return fmt.Sprintf("the move of %s is still %s", r.Name, r.Move.Phase)
		}
	}
	for t := range view.Tasks.All() {
		if waitsWithVolumes(t) && !w.hasTrueReason(view, t) {
			return fmt.Sprintf("%s waits without a true reason: %q", taskName(t), t.GetStatus().GetErr())
		}
	}
	return ""
}

func waitsWithVolumes(t *swarmv1.Task) bool {
	return !tasks.WasAssigned(t) && tasks.Wanted(t) && len(mountsOf(t)) > 0
}

var (
	onUnfitNode  = regexp.MustCompile(`^waits for the volume (\S+) on (\S+), which (.*)`)
	onFullNode   = regexp.MustCompile(`^no suitable node .* on (\S+), which has the data of this replica`)
	onManyNodes  = regexp.MustCompile(`^waits for the volume (\S+), which has data on`)
	onOtherNodes = regexp.MustCompile(`volume (\S+), which is on (\S+), while the volume (\S+) is on (\S+);`)
	givenUp      = regexp.MustCompile(`^waits for the volume (\S+), which was given up, and every suitable node`)
)

// hasTrueReason reports whether the disks and nodes bear out the reason that a waiting task shows.
func (w *simulatedSwarm) hasTrueReason(view *store.View, t *swarmv1.Task) bool {
	reason := t.GetStatus().GetErr()
	if m := onUnfitNode.FindStringSubmatch(reason); m != nil {
		n := nodeNamed(view, m[2])
		return w.hasDataFor(view, t, m[1], n) && w.cannotRunOn(view, t, n, m[3])
	}
	if m := onFullNode.FindStringSubmatch(reason); m != nil {
		return !hasRoom(view, t, nodeNamed(view, m[1]))
	}
	if m := onManyNodes.FindStringSubmatch(reason); m != nil {
		return len(w.storage.holders(m[1])) > 1
	}
	if m := onOtherNodes.FindStringSubmatch(reason); m != nil {
		first, second := nodeNamed(view, m[2]), nodeNamed(view, m[4])
		return first != second && w.hasDataFor(view, t, m[1], first) && w.hasDataFor(view, t, m[3], second)
	}
	if givenUp.MatchString(reason) {
		return w.fitsOnlyBesideCopies(view, t)
	}
	if strings.HasPrefix(reason, "no suitable node") {
		nodes := slices.Collect(view.Nodes.All())
		return !slices.ContainsFunc(nodes, func(n *swarmv1.Node) bool { return fits(view, t, n) })
	}
	all := func(*swarmv1.Task) bool { return true } // in a settled swarm, each node has reported
	waitsFor, _ := startorder.TaskReason(view, view.Services.Get(t.GetServiceId()), t, time.Now(), all)
	return waitsFor != ""
}

func nodeNamed(view *store.View, hostname string) *swarmv1.Node {
	for n := range view.Nodes.ByHostname(hostname) {
		return n
	}
	return nil
}

// hasDataFor reports whether a node has the data that a task must find in a volume, or will get that from a
// task that it has.
func (w *simulatedSwarm) hasDataFor(view *store.View, t *swarmv1.Task, volume string, n *swarmv1.Node) bool {
	s := w.storage
	s.mu.Lock()
	defer s.mu.Unlock()
	d := s.disks[n.GetId()]
	if d == nil || (!d.has(volume) && len(volumes.Occupants(view, n.GetId(), volume)) == 0) {
		return false
	}
	return s.history(volume).accepts(t.GetServiceAnnotations().GetName(), d.volumes[volume])
}

// cannotRunOn reports whether problem truly keeps a task from the node with its volume, and the volume from
// moving.
func (w *simulatedSwarm) cannotRunOn(view *store.View, t *swarmv1.Task, n *swarmv1.Node, problem string) bool {
	if strings.HasPrefix(problem, "cannot run the task") {
		return !hasRoom(view, t, n)
	}
	if rest, ok := strings.CutPrefix(problem, "has an older copy of the given-up volume "); ok {
		other, _, _ := strings.Cut(rest, ";")
		return slices.Contains(w.storage.holders(other), n.GetId())
	}
	if !strings.HasPrefix(problem, "does not meet the constraints") || meetsConstraints(t, n) {
		return false
	}
	_, obstacle, tried := strings.Cut(problem, "it was not moved: ")
	switch {
	case !tried:
		return isShared(view, t) // only one service takes the data along
	case strings.Contains(obstacle, "--volume-move-limit"):
		return isShared(view, t) || w.sizeOf(t) > moveLimit
	case strings.HasPrefix(obstacle, "no other node"), strings.Contains(obstacle, "has other data"):
		// The target must also suit a newer spec that the update has not brought to this slot.
		outdated := !tasks.UpToDate(view.Services.Get(t.GetServiceId()), t)
		return outdated || isShared(view, t) || w.fitsOnlyBesideCopies(view, t)
	}
	return false
}

// isShared reports whether another service mounts a volume of t, and so has a say in its move.
func isShared(view *store.View, t *swarmv1.Task) bool {
	users := volumes.Users(view)
	return slices.ContainsFunc(mountsOf(t), func(m mount) bool {
		r := volumes.Get(view, m.volume)
		return len(users[m.volume]) > 1 || (r != nil && r.SeparateCopy(t.GetServiceAnnotations().GetName()) != nil)
	})
}

func (w *simulatedSwarm) sizeOf(t *swarmv1.Task) (size int64) {
	w.storage.mu.Lock()
	defer w.storage.mu.Unlock()
	for _, m := range mountsOf(t) {
		size += w.storage.sizes[m.volume]
	}
	return size
}

// fitsOnlyBesideCopies reports whether each node that could run a task has one of its volumes already.
func (w *simulatedSwarm) fitsOnlyBesideCopies(view *store.View, t *swarmv1.Task) bool {
	var holders []string
	for _, m := range mountsOf(t) {
		holders = append(holders, w.storage.holders(m.volume)...)
	}
	for n := range view.Nodes.All() {
		if fits(view, t, n) && !slices.Contains(holders, n.GetId()) {
			return false
		}
	}
	return true
}

func fits(view *store.View, t *swarmv1.Task, n *swarmv1.Node) bool {
	mayGoThere := t.GetNodeId() == "" || t.GetNodeId() == n.GetId()
	return mayGoThere && meetsConstraints(t, n) && hasRoom(view, t, n)
}

func meetsConstraints(t *swarmv1.Task, n *swarmv1.Node) bool {
	set, _ := constraint.Parse(t.GetSpec().GetPlacement().GetConstraints()) // users write only valid ones
	return set.Match(n)
}

// isDisplaced reports whether a task has to stop for the move of a volume, or because a rollback to one replica finds it
// on another copy than the recorded one, or because it is the only replica left on an ambiguous volume.
func isDisplaced(view *store.View, t *swarmv1.Task) bool {
	s := view.Services.Get(t.GetServiceId())
	return slices.ContainsFunc(mountsOf(t), func(m mount) bool {
		r := volumes.Get(view, m.volume)
		if c := r.CopyOn(t.GetNodeId()); c != nil && c.Rival && tasks.RolledBack(s) && isSoleWriter(s.GetSpec(), m) {
			return true
		}
		if r != nil && r.State == localvolume.Ambiguous && isSoleWriter(s.GetSpec(), m) {
			return true
		}
		return r != nil && r.Move != nil && r.Move.Phase != localvolume.Checking
	})
}

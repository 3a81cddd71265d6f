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
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/datagroup"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/constraint"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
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
	for r := range records.All(w.log.committedStore.View()) {
		if at := records.RetryAt(r, time.Now()); !at.IsZero() {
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
	for r := range records.All(view) {
		if r.Move != nil {
			return fmt.Sprintf("the move of %s is still %s", r.Name, r.Move.Phase)
		}
	}
	for t := range view.Tasks.All() {
		if w.isStray(t) {
			return "rule 2: " + taskName(t) + " goes on running at a former home"
		}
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
	vanished     = regexp.MustCompile(`^waits for the volume (\S+), which has vanished from`)
	lacking      = regexp.MustCompile(`^waits for the volume (\S+), which (every suitable node|the home of .*) lacks`)
	besideWriter = regexp.MustCompile(`^waits for the volume (\S+), to which the container (\S+) on (\S+) writes`)
	inUse        = regexp.MustCompile(`^container (\S+) on (\S+) uses volume (\S+);`)
	apart        = regexp.MustCompile(`^lacks the volume (\S+): that is on (\S+);`)
	givenUp      = regexp.MustCompile(`volume (\S+), which was given up, and (every|the home of the volume) (\S+)`)
)

// hasTrueReason reports whether the disks and nodes bear out the reason that a waiting task shows.
func (w *simulatedSwarm) hasTrueReason(view *store.View, t *swarmv1.Task) bool {
	reason := t.GetStatus().GetErr()
	if m := onUnfitNode.FindStringSubmatch(reason); m != nil {
		return w.mayBeHome(m[1], m[2]) && w.cannotRunOn(view, t, nodeNamed(view, m[2]), m[3])
	}
	if m := onFullNode.FindStringSubmatch(reason); m != nil {
		return !hasRoom(view, t, nodeNamed(view, m[1]))
	}
	if m := onManyNodes.FindStringSubmatch(reason); m != nil {
		return len(w.storage.holders(m[1])) > 1 || w.homeOf(m[1]).disturbed
	}
	if m := vanished.FindStringSubmatch(reason); m != nil {
		r := records.Get(view, m[1])
		if r == nil || r.State != localvolume.Missing {
			return false
		}
		return w.lacksToken(view, r.Node.ID, m[1]) || view.Nodes.Get(r.Node.ID) == nil
	}
	if m := lacking.FindStringSubmatch(reason); m != nil {
		return slices.ContainsFunc(w.nodes, func(n *node) bool { return w.copyOn(n.id, m[1]).data == nil })
	}
	if m := besideWriter.FindStringSubmatch(reason); m != nil {
		return w.copyOn(m[3], m[1]).writer == m[2]
	}
	if m := givenUp.FindStringSubmatch(reason); m != nil {
		if m[2] == "every" {
			return w.fitsOnlyBesideCopies(view, t)
		}
		return slices.Contains(w.storage.holders(m[1]), w.homeOf(m[3]).node)
	}
	if strings.HasPrefix(reason, "no suitable node") {
		nodes := slices.Collect(view.Nodes.All())
		return !slices.ContainsFunc(nodes, func(n *swarmv1.Node) bool { return fits(view, t, n) && !needsKeptMemory(view, t, n) })
	}
	all := func(*swarmv1.Task) bool { return true } // in a settled swarm, each node has reported
	waitsFor, _ := startorder.TaskReason(view, view.Services.Get(t.GetServiceId()), t, time.Now(), all)
	return waitsFor.Text != ""
}

// needsKeptMemory reports whether t would need the memory that a node keeps for other replicas, which wait at the new home
// of their data.
func needsKeptMemory(view *store.View, t *swarmv1.Task, n *swarmv1.Node) bool {
	free := int64(nodeMemory)
	for other := range view.Tasks.ByNode(n.GetId()) {
		if tasks.Occupies(other) && slotKeyOf(other) != slotKeyOf(t) {
			free -= reserved(other)
		}
	}
	for _, arrival := range datagroup.Arrivals(view) {
		for _, replica := range arrival.Replicas {
			if arrival.NodeID == n.GetId() && slotKeyOf(replica) != slotKeyOf(t) && reserved(replica) <= free {
				free -= reserved(replica)
			}
		}
	}
	return free < reserved(t)
}

func nodeNamed(view *store.View, hostname string) *swarmv1.Node {
	for n := range view.Nodes.ByHostname(hostname) {
		return n
	}
	return nil
}

func (w *simulatedSwarm) homeOf(volume string) home {
	w.storage.mu.Lock()
	defer w.storage.mu.Unlock()
	return *w.storage.home(volume)
}

func (w *simulatedSwarm) copyOn(node, volume string) volumeCopy {
	w.storage.mu.Lock()
	defer w.storage.mu.Unlock()
	return w.storage.copyOn(node, volume)
}

// mayBeHome reports whether a volume has no other home than the machine of a node. A hostname is the ID of a machine's
// first node.
func (w *simulatedSwarm) mayBeHome(volume, node string) bool {
	w.storage.mu.Lock()
	defer w.storage.mu.Unlock()
	return w.storage.home(volume).node == "" || w.storage.isHome(node, volume)
}

// isStray reports whether a task that was bound to the home of a volume runs elsewhere.
func (w *simulatedSwarm) isStray(t *swarmv1.Task) bool {
	w.storage.mu.Lock()
	a := w.storage.assignments[t.GetId()]
	w.storage.mu.Unlock()
	return tasks.Running(t) && tasks.Wanted(t) && slices.ContainsFunc(mountsOf(t), func(m mount) bool {
		return a.promises[m.volume].bound && !w.mayBeHome(m.volume, t.GetNodeId())
	})
}

// cannotRunOn reports whether problem truly keeps a task from the node with its volume, and the volume from
// moving.
func (w *simulatedSwarm) cannotRunOn(view *store.View, t *swarmv1.Task, n *swarmv1.Node, problem string) bool {
	if strings.HasPrefix(problem, "cannot run the task") {
		return !hasRoom(view, t, n)
	}
	if m := apart.FindStringSubmatch(problem); m != nil {
		return nodeNamed(view, m[2]) != n && w.mayBeHome(m[1], m[2])
	}
	if strings.HasPrefix(problem, "was removed") {
		return n == nil
	}
	if strings.HasPrefix(problem, "is down, and a new node") {
		lacksToken := func(m mount) bool { return w.lacksToken(view, n.GetId(), m.volume) }
		return n != nil && slices.ContainsFunc(mountsOf(t), lacksToken)
	}
	if !strings.HasPrefix(problem, "does not meet the constraints") || meetsConstraints(t, n) {
		return false
	}
	_, obstacle, tried := strings.Cut(problem, "it was not moved: ")
	switch {
	case !tried:
		reads := slices.ContainsFunc(mountsOf(t), func(m mount) bool { return !m.writes })
		return reads || isShared(view, t) // only one writer takes the data along
	case inUse.MatchString(obstacle):
		m := inUse.FindStringSubmatch(obstacle)
		return w.copyOn(m[2], m[3]).writer == m[1]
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
	users := records.Users(view)
	return slices.ContainsFunc(mountsOf(t), func(m mount) bool {
		return len(users[m.volume]) > 1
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

// lacksToken reports whether the copy on a node cannot show that it is the recorded one.
func (w *simulatedSwarm) lacksToken(view *store.View, node, volume string) bool {
	r := records.Get(view, volume)
	return r != nil && (r.Token == "" || w.copyOn(node, volume).token != r.Token)
}

// isDisplaced reports whether a task may have to stop for the move of a volume, or because its home has changed.
func isDisplaced(view *store.View, t *swarmv1.Task) bool {
	return slices.ContainsFunc(mountsOf(t), func(m mount) bool {
		r := records.Get(view, m.volume)
		if r == nil {
			return false
		}
		_, wasBound := extension.NotesOf(t).Homes.Of(m.volume)
		return (wasBound && r.Node.ID != t.GetNodeId()) || (r.Move != nil && r.Move.Phase != localvolume.Checking)
	})
}

// keepsPlaceForFirst reports whether t is a further replica, and a node is a home that the first one has yet to reach.
func keepsPlaceForFirst(view *store.View, t *swarmv1.Task, n *swarmv1.Node) bool {
	for first := range view.Tasks.BySlot(t.GetServiceId(), 1) {
		if tasks.Active(first) && first.GetNodeId() == n.GetId() {
			return false
		}
	}
	isFurther := t.GetSlot() > 1 && !skeplabel.SharesData(t.GetServiceAnnotations())
	return isFurther && slices.ContainsFunc(mountsOf(t), func(m mount) bool {
		r := records.Get(view, m.volume)
		return m.writes && !m.perSlot && r != nil && r.Node.ID == n.GetId()
	})
}

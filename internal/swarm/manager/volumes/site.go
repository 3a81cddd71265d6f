package volumes

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// Site is what the volumes of a task mean for its placement. The zero value allows any node.
type Site struct {
	// Unknown is set until the volume controller has looked for a volume on the engines. The task waits.
	Unknown bool
	// Wait, unless empty, is why the task cannot be placed now, as the error of its status.
	Wait string
	// Node is the ID of the node with the task's data, or empty. If Required is set, no other node will do.
	Node     string
	Required bool
	// Volumes has the names of the volumes that require Node.
	Volumes []string
	// WaitsForRoom is set if the task waits for free resources on Node, even though that is not required.
	WaitsForRoom bool
	// Candidates has the IDs of the nodes that the task may use, if Restricted is set.
	Candidates []string
	Restricted bool
	// OlderCopy, unless empty, names a given-up volume of the task that has a copy on the required Node.
	OlderCopy string
	// Record is that of the volume which has caused Wait, Required or Restricted. Restriction is that of the
	// first volume which has caused Restricted.
	Record, Restriction *localvolume.Record
}

// LeaveLabel is the label that lets a service start without its data.
const LeaveLabel = skeplabel.VolumePolicy + "=" + string(skeplabel.VolumeLeave)

// Allows reports whether the task may be assigned to a node now.
func (s *Site) Allows(nodeID string) bool {
	switch {
	case s.Unknown, s.Wait != "":
		return false
	case s.Required && nodeID != s.Node:
		return false
	}
	return !s.Restricted || slices.Contains(s.Candidates, nodeID)
}

// SiteOf returns the site of a task that waits for a node.
func SiteOf(v *store.View, settings localvolume.Settings, t *swarmv1.Task) Site {
	service := v.Services.Get(t.GetServiceId())
	var site Site
	var preferred string
	var givenUp, read []*localvolume.Record
	for _, m := range localvolume.MountsOf(service, t) {
		r := Get(v, m.Name)
		switch {
		case r == nil:
			site.Unknown = site.Unknown || m.Exclusive
		case r.Move != nil && (t.GetNodeId() == "" || r.Displaces(t.GetNodeId())):
			return waitForMove(r)
		case tasks.IsGlobal(service):
			continue
		case m.SoleWriter() && settings.Waits(service), previousVersionWaits(settings, service, t, r):
			site.require(v, r, nameOf(service))
			if r.State == localvolume.GivenUp && r.SeparateCopy(nameOf(service)) == nil {
				givenUp = append(givenUp, r)
			}
			continue
		case !m.Writes && r.State == localvolume.GivenUp:
			site.require(v, r, nameOf(service)) // it keeps away from the older copies, too
			givenUp = append(givenUp, r)
			continue
		case !m.Writes && m.Exclusive && r.State == localvolume.Placed:
			read = append(read, r)
		}
		if mayUse(v, t, preferred) {
			continue
		}
		if node := preferredNode(v, service, t, m, r); preferred == "" || mayUse(v, t, node) {
			preferred = node
			// Replicas that follow another service's volume may never all fit on its node.
			site.WaitsForRoom = preferred != "" && (m.Exclusive || preferred == lastNode(v, t)) && !overlaps(v, t)
		}
	}
	// New driver options must not take a replica away from its data. That node decides whether they can apply.
	for _, m := range localvolume.OtherMountsOf(service, t) {
		r := Get(v, m.Name)
		hasData := r != nil && r.State == localvolume.Placed && r.Owner == nameOf(service)
		if hasData && m.SoleWriter() && settings.Waits(service) {
			site.requireNode(v, r, r.Node)
		}
	}
	for _, r := range read {
		site.avoidOlderCopy(r)
	}
	for _, r := range givenUp {
		if r.CopyOn(site.Node) != nil {
			site.OlderCopy = r.Name
		}
	}
	if !site.Required {
		site.Node = Successor(v, cmp.Or(preferred, formerEngine(v, t)))
	}
	if site.Wait == "" && !site.Unknown {
		site.waitForWriters(v, service, t)
	}
	return site
}

// previousVersionWaits reports whether an update is paused, and t restarts a replica with the previous version, which
// waits for its data. The new version may have more replicas, or another policy. r must be the record of that data.
func previousVersionWaits(
	settings localvolume.Settings, s *swarmv1.Service, t *swarmv1.Task, r *localvolume.Record,
) bool {
	isPaused := s.GetUpdateStatus().GetState() == swarmv1.UpdateStatus_PAUSED
	if !isPaused || r.Owner != nameOf(s) || tasks.UpToDate(s, t) {
		return false
	}
	previous := &swarmv1.Service{Id: s.GetId(), Spec: s.GetPreviousSpec()}
	isOwn := func(m localvolume.Mount) bool {
		return m.Name == r.Name && m.SoleWriter() && (m.PerSlot || t.GetSlot() == localvolume.FirstSlot(s))
	}
	return settings.Waits(previous) && slices.ContainsFunc(localvolume.MountsOf(previous, t), isOwn)
}

func waitForMove(r *localvolume.Record) Site {
	if r.Move.Automatic && r.Move.Phase == localvolume.Checking && LastFailure(r) != "" {
		return Site{Unknown: true} // keep the task's reason while the move is tried again
	}
	text := fmt.Sprintf("the volume %s has moved from %s to %s", r.Name, r.Node, r.Move.To)
	return Site{Wait: extension.VolumeBusyMessage(text), Record: r}
}

// LastFailure returns why the last move of a volume failed, if it was an automatic one from its present node.
func LastFailure(r *localvolume.Record) string {
	if last := r.LastMove; last != nil && last.Automatic && last.From.ID == r.Node.ID {
		return last.Error
	}
	return ""
}

// require restricts the site to where a sole writer finds the data of one more volume.
func (s *Site) require(v *store.View, r *localvolume.Record, service string) {
	if own := r.SeparateCopy(service); own != nil {
		s.requireNode(v, r, own.Node)
		return
	}
	switch r.State {
	case localvolume.New:
	case localvolume.Placed:
		if rival := r.Rival(); rival != nil {
			both := nodeList([]localvolume.Copy{{Node: r.Node}, *rival})
			s.wait(r, "which has data on %s; choose the current copy: skep volume use %s NODE", both, r.Name)
			return
		}
		if r.Unverified {
			s.Wait, s.Record = extension.VolumeBusyMessage(fmt.Sprintf("the engines of all nodes that are up have shown "+
				"that they have no newer data of the volume %s; or choose it: skep volume use %[1]s %s", r.Name, r.Node)), r
			return
		}
		s.requireNode(v, r, r.Node)
	case localvolume.GivenUp:
		s.Unknown = s.Unknown || !r.Surveyed
		s.restrict(r)
	case localvolume.Shared:
		s.restrict(r)
	case localvolume.Missing:
		s.wait(r, "which has vanished from %s; restore it and run skep volume use %s %[1]s, "+
			"or start with an empty one: skep volume give-up %[2]s", r.Node, r.Name)
	default:
		s.wait(r, "which has data on %s; choose the current copy: skep volume use %s NODE", nodeList(r.Copies), r.Name)
	}
}

func (s *Site) wait(r *localvolume.Record, format string, args ...any) {
	s.Wait, s.Record = extension.VolumeWaitMessage(r.Name+", "+fmt.Sprintf(format, args...)), r
}

func (s *Site) requireNode(v *store.View, r *localvolume.Record, node localvolume.Node) {
	id := Successor(v, node.ID)
	s.Volumes = append(s.Volumes, r.Name)
	switch {
	case s.Wait != "":
	case !s.Required:
		s.Node, s.Required, s.Record = id, true, r
	case s.Node == id:
	case id == r.Node.ID && HasRejoined(v, v.Nodes.Get(id)):
		s.waitForUse(r)
	case s.Node == s.Record.Node.ID && HasRejoined(v, v.Nodes.Get(s.Node)):
		s.waitForUse(s.Record)
	default:
		s.waitToMove(r, node, s.Record, localvolume.NodeOf(v.Nodes.Get(s.Node)))
	}
}

// waitForUse makes the task wait until a user has chosen the copy on a machine that has joined again.
func (s *Site) waitForUse(r *localvolume.Record) {
	s.wait(r, "which is on a former node %s, and a new node has its hostname; "+
		"if that has the data: skep volume use %s %[1]s", r.Node, r.Name)
}

// waitToMove makes the task wait until the volume of r has moved to the node of another one.
func (s *Site) waitToMove(r *localvolume.Record, from localvolume.Node, other *localvolume.Record, to localvolume.Node) {
	s.wait(r, "which is on %s, while the volume %s is on %s; bring them together: skep volume move %s %[3]s",
		from, other.Name, to, r.Name)
}

// avoidOlderCopy makes a task wait if its own volume binds it to a node with an older copy of one that it reads.
// Other readers follow the data.
func (s *Site) avoidOlderCopy(read *localvolume.Record) {
	c := read.CopyOn(s.Node)
	if s.Wait != "" || !s.Required || c == nil {
		return
	}
	if c.Origin == localvolume.Moved || c.Origin == localvolume.Abandoned {
		s.waitToMove(s.Record, c.Node, read, read.Node)
	}
}

func (s *Site) restrict(r *localvolume.Record) {
	if s.Restricted {
		s.Candidates = slices.DeleteFunc(s.Candidates, func(id string) bool {
			return !slices.Contains(r.Candidates, id)
		})
	} else {
		s.Candidates, s.Restricted, s.Restriction = slices.Clone(r.Candidates), true, r
	}
	if s.Record == nil {
		s.Record = r
	}
}

// nodeList returns the names of the first few nodes with copies.
func nodeList(copies []localvolume.Copy) string {
	const most = 5
	var names []string
	for _, c := range copies[:min(most, len(copies))] {
		names = append(names, c.Node.String())
	}
	if len(copies) > most {
		names = append(names, fmt.Sprintf("%d more nodes", len(copies)-most))
	}
	if len(names) < 2 {
		return "several nodes"
	}
	return strings.Join(names[:len(names)-1], ", ") + " and " + names[len(names)-1]
}

// preferredNode returns the best node for a task that can start without the data of a volume, or "". r may
// be nil.
func preferredNode(
	v *store.View, s *swarmv1.Service, t *swarmv1.Task, m localvolume.Mount, r *localvolume.Record,
) string {
	if tasks.IsGlobal(s) {
		return ""
	}
	last := lastNode(v, t)
	// Replicas that share a volume's name have their own data on their last node, unless it has moved.
	moved := r.CopyOn(last) != nil && r.CopyOn(last).Origin == localvolume.Moved
	if r == nil || r.State != localvolume.Placed || (m.Writes && last != "" && !moved) {
		return last
	}
	addedReplica := r.Owner == nameOf(s) && !m.Exclusive && t.GetSlot() != localvolume.FirstSlot(s)
	if addedReplica && !moved {
		return last
	}
	return r.Node.ID
}

// mayUse reports whether a node is up, is not drained, and meets the constraints of t.
func mayUse(v *store.View, t *swarmv1.Task, nodeID string) bool {
	if nodeID == "" {
		return false
	}
	n := v.Nodes.Get(Successor(v, nodeID))
	return tasks.NodeKeepsTasks(n) && MeetsConstraints(t.GetSpec(), n)
}

// lastNode returns the node of the newest started task with volumes in the slot of t, or "".
func lastNode(v *store.View, t *swarmv1.Task) string {
	var last *swarmv1.Task
	for other := range v.Tasks.BySlot(t.GetServiceId(), t.GetSlot()) {
		if HasStarted(other) && localvolume.MayHaveMounts(other.GetSpec()) && (last == nil || byAge(last, other) < 0) {
			last = other
		}
	}
	return last.GetNodeId()
}

// overlaps reports whether another task of the slot of t runs until t does, as in a start-first update. t
// must not wait for the resources of that task.
func overlaps(v *store.View, t *swarmv1.Task) bool {
	for other := range v.Tasks.BySlot(t.GetServiceId(), t.GetSlot()) {
		if tasks.Wanted(other) && tasks.Occupies(other) && other.GetId() != extension.NotesOf(t).Succeeds {
			return true
		}
	}
	return false
}

// waitForWriters makes a sole writer wait until the tasks that wrote to its volumes before have stopped. That
// takes a moment when a node returns, or when a service is removed and created again.
//
// A task that may only be prepared does not wait here, because the orchestrator delays its start.
func (s *Site) waitForWriters(v *store.View, service *swarmv1.Service, t *swarmv1.Task) {
	if s.Node == "" || t.GetDesiredState() < swarmv1.TaskState_RUNNING {
		return
	}
	var own []localvolume.Mount
	for _, m := range localvolume.MountsOf(service, t) {
		if m.SoleWriter() {
			own = append(own, m)
		}
	}
	if len(own) == 0 {
		return
	}
	// During a takeover, the slot's previous task is on another node of the same host.
	others := slices.AppendSeq(slices.Collect(v.Tasks.ByNode(s.Node)), v.Tasks.BySlot(t.GetServiceId(), t.GetSlot()))
	for _, other := range others {
		if tasks.Wanted(other) || !tasks.Occupies(other) || tasks.NodeDown(v.Nodes.Get(other.GetNodeId())) {
			continue
		}
		for _, m := range own {
			if theirs, _ := MountOf(v, other, m.Name); theirs.Writes {
				text := fmt.Sprintf("task %s has stopped writing to the volume %s", swarmv1.TaskName(other), m.Name)
				s.Wait = extension.VolumeBusyMessage(text)
				return
			}
		}
	}
}

// Claim records that t, which is about to be assigned to its node, decides where its new volumes are. It
// also sets the notes of t about volumes. t must be a copy.
func Claim(tx *store.Tx, settings localvolume.Settings, t *swarmv1.Task) error {
	service := tx.Services.Get(t.GetServiceId())
	notes := extension.NotesOf(t)
	var existing []string
	for _, m := range localvolume.MountsOf(service, t) {
		r := Get(tx.View, m.Name)
		notes.SoleWriter = notes.SoleWriter || m.SoleWriter()
		if m.Writes && r.MarkWritten(t.GetNodeId()) {
			if err := Put(tx, r); err != nil {
				return err
			}
		}
		if r == nil || !m.Exclusive || r.SeparateCopy(nameOf(service)) != nil {
			continue
		}
		mayStartEmpty := r.State == localvolume.GivenUp && slices.Contains(r.Candidates, t.GetNodeId())
		if r.State == localvolume.New || mayStartEmpty {
			r.Place(localvolume.NodeOf(tx.Nodes.Get(t.GetNodeId())), false)
			if m.Writes {
				r.Owner = nameOf(service)
			}
			if err := Put(tx, r); err != nil {
				return err
			}
		}
		if r.Created && m.Writes && settings.Waits(service) {
			existing = append(existing, m.Name)
		}
	}
	notes.ExistingVolumes = strings.Join(existing, ",")
	extension.SetNotes(t, notes)
	return nil
}

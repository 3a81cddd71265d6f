package volumes

import (
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/randomid"
	"github.com/skep/skep/internal/swarm/manager/nodeset"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/constraint"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// MoveRequest asks for a volume to be moved.
type MoveRequest struct {
	Volume string
	To     string // the ID of a node
	// Automatic and Replace are those of localvolume.Move.
	Automatic, Replace bool
	// Reserved has the resources of the target's containers that are not tasks. It may be nil.
	Reserved *nodeset.Allocation
}

// StartMove records a move, which the volume controller then carries out. It returns the ID of the move, and
// the names of all volumes that take part. On error, it writes nothing.
func StartMove(tx *store.Tx, req MoveRequest) (id string, names []string, err error) {
	group, err := NewGroup(tx.View, Users(tx.View), req.Volume)
	if err != nil {
		return "", nil, err
	}
	target := tx.Nodes.Get(req.To)
	if err := group.CheckTarget(target); err != nil {
		return "", nil, err
	}
	if !req.Automatic { // the scheduler has chosen that target
		if err := group.checkRoom(tx.View, target, req.Reserved); err != nil {
			return "", nil, err
		}
	}
	move := &localvolume.Move{
		ID: randomid.New(), To: localvolume.NodeOf(target), Phase: localvolume.Checking,
		Automatic: req.Automatic, Replace: req.Replace,
	}
	for _, r := range group.Records {
		r.Move = move
		if err := Put(tx, r); err != nil {
			return "", nil, err
		}
		names = append(names, r.Name)
	}
	return move.ID, names, nil
}

// Group is a set of volumes on one node that must move together, because replicas write to several of them.
type Group struct {
	Records []*localvolume.Record
	// Writers are the services with a replica that writes to one of the volumes at its home.
	Writers []*swarmv1.Service
	// replicas are those of their tasks that mount the volumes and should run.
	replicas []*swarmv1.Task
}

// NewGroup returns the group of a volume, or an error that says why it cannot move now. users is the result
// of Users.
func NewGroup(v *store.View, users map[string][]*User, volume string) (*Group, error) {
	first := Get(v, volume)
	if first == nil {
		return nil, errUnknown(volume)
	}
	if first.State != localvolume.Placed {
		return nil, unmet("volume %s has no current copy to move (it is %s); see skep volume ls", volume, first.State)
	}
	g := GroupOf(v, users, first)
	for _, r := range g.Records {
		if r.Move != nil {
			return nil, unmet("volume %s is being moved to %s already", r.Name, r.Move.To)
		}
		if localvolume.IsDirectory(r.Name) {
			return nil, unmet("skep does not move the directory %s; stop its services, copy it, "+
				"and run skep volume use %[1]s NODE", r.Name)
		}
		if !r.Created {
			return nil, unmet("volume %s has not been created on %s yet", r.Name, r.Node)
		}
		if r.Unverified {
			return nil, unmet("another node may have newer data of volume %s; if not: skep volume use %[1]s %s", r.Name, r.Node)
		}
	}
	return g, checkEnd(v.Nodes.Get(first.Node.ID), first.Node)
}

// GroupOf is like NewGroup, but checks nothing.
func GroupOf(v *store.View, users map[string][]*User, first *localvolume.Record) *Group {
	g := &Group{Records: []*localvolume.Record{first}}
	for i := 0; i < len(g.Records); i++ {
		for _, u := range users[g.Records[i].Name] {
			if u.Mount.NeedsHome && g.Records[i].SeparateCopy(u.Name()) == nil {
				g.addUser(v, u)
			}
		}
	}
	return g
}

// addUser adds a writer, and the other volumes that its replicas have on the group's node. Data of another service
// stays if they only read it. A reader takes only its anonymous volumes along.
func (g *Group) addUser(v *store.View, u *User) {
	slot := localvolume.FirstSlot(u.Service)
	if u.Mount.Exclusive && len(u.Tasks) > 0 {
		slot = u.Tasks[0].GetSlot()
	}
	mounts, seen := localvolume.MountsOfSlot(u.Service, slot), map[uint64]bool{}
	for _, t := range u.Tasks {
		if m, _ := MountOf(v, t, u.Mount.Name); !m.Bound || !tasks.Active(t) || seen[t.GetSlot()] {
			continue
		}
		seen[t.GetSlot()] = true
		mounts = append(mounts, localvolume.MountsOfSlot(u.Service, t.GetSlot())...)
		if u.Mount.Writes && !slices.Contains(g.replicas, t) {
			g.replicas = append(g.replicas, t)
		}
	}
	if u.Mount.Writes && !slices.Contains(g.Writers, u.Service) {
		g.Writers = append(g.Writers, u.Service)
	}
	for _, m := range mounts {
		known := slices.ContainsFunc(g.Records, func(r *localvolume.Record) bool { return r.Name == m.Name })
		if known || !m.NeedsHome || (!u.Mount.Writes && m.Target == "") {
			continue
		}
		r := Get(v, m.Name)
		if r != nil && r.State == localvolume.Placed && r.Node.ID == g.Records[0].Node.ID && mayMove(m, r) {
			g.Records = append(g.Records, r)
		}
	}
}

// mayMove reports whether a task with this mount may cause a move: it writes to the volume, or no service ever did.
func mayMove(m localvolume.Mount, r *localvolume.Record) bool { return m.Writes || r.Owner == "" }

// CheckTarget returns an error if the group cannot move to a node, or its writers could not run there.
func (g *Group) CheckTarget(n *swarmv1.Node) error {
	if n == nil {
		return errdefs.ErrNotFound.WithMessage("the target of the move is not a node of the swarm")
	}
	target := localvolume.NodeOf(n)
	if first := g.Records[0]; first.Node.ID == target.ID {
		return unmet("volume %s is on %s already", first.Name, target)
	}
	if err := checkEnd(n, target); err != nil {
		return err
	}
	if n.GetSpec().GetAvailability() != swarmv1.NodeSpec_ACTIVE {
		return unmet("node %s takes no tasks; run docker node update --availability active %[1]s first", target)
	}
	for _, r := range g.Records {
		if r.Target != "" && !keepsAnonymous(n) {
			return unmet("skep on %s is too old to mount the anonymous volume %s; upgrade it first", target, r.Name)
		}
		if c := r.CopyOn(target.ID); c != nil && c.Origin == localvolume.Separate {
			return unmet("service %s uses a volume %s of its own on %s", c.Service, r.Name, target)
		}
	}
	for _, s := range g.Writers {
		if !MeetsConstraints(s.GetSpec().GetTask(), n) {
			return unmet("node %s does not meet the constraints of service %s; change them first", target, nameOf(s))
		}
	}
	return nil
}

// checkRoom returns an error if the group's replicas would not fit on a node beside its other tasks and
// MoveRequest.Reserved.
func (g *Group) checkRoom(v *store.View, n *swarmv1.Node, reserved *nodeset.Allocation) error {
	nodes := nodeset.New()
	nodes.Update(n)
	if reserved != nil {
		nodes.Allocate(n.GetId(), *reserved)
	}
	for t := range v.Tasks.ByNode(n.GetId()) {
		if tasks.Occupies(t) && tasks.Wanted(t) && !slices.Contains(g.replicas, t) {
			nodes.Allocate(n.GetId(), nodeset.AllocationOf(t))
		}
	}
	for _, t := range g.replicas {
		s := v.Services.Get(t.GetServiceId())
		next := tasks.New(nil, s, t.GetSlot(), "", time.Time{})
		needs := nodeset.NewGroup(next, tasks.NetworkDrivers(next, s, v.Networks.Find), nodeset.Spread)
		if _, fits := nodes.PlaceOn(needs, n.GetId()); !fits {
			why := nodes.ExplainOn(needs, n.GetId()).Reason()
			return unmet("node %s cannot run service %s (%s)", localvolume.NodeOf(n), nameOf(s), why)
		}
	}
	return nil
}

// KeepsCopiesOn reports whether a move to a node would keep all recorded data that exists only there.
func (g *Group) KeepsCopiesOn(nodeID string) bool {
	return !slices.ContainsFunc(g.Records, func(r *localvolume.Record) bool {
		c := r.CopyOn(nodeID)
		return c != nil && c.Origin != localvolume.Moved
	})
}

// MeetsConstraints reports whether a node meets the placement constraints of a spec.
func MeetsConstraints(spec *swarmv1.TaskSpec, n *swarmv1.Node) bool {
	set, _ := constraint.OfTask(spec) // invalid constraints match no node
	return set.Match(n)
}

// checkEnd returns an error if n cannot be the source or the target of a move.
func checkEnd(n *swarmv1.Node, name localvolume.Node) error {
	switch {
	case tasks.NodeDown(n):
		return unmet("node %s is down", name)
	case extension.ShutdownOf(n) != extension.NoShutdown:
		return unmet("node %s is shutting down", name)
	case !extension.CapabilitiesOf(n.GetDescription()).MovesVolumes:
		return unmet("node %s cannot copy volumes: that needs skep 0.2.0 or later with --engine-api full, "+
			"on the same machine as its engine, and with the right to write all files; its log says what it lacks", name)
	}
	return nil
}

// CancelMove undoes the move of a volume, and of those that move with it.
func CancelMove(tx *store.Tx, volume string, now time.Time) error {
	r := Get(tx.View, volume)
	if r == nil {
		return errUnknown(volume)
	}
	if r.Move == nil {
		return unmet("volume %s is not being moved", volume)
	}
	return UndoMove(tx, r.Move.ID, "a user has canceled it", false, now)
}

// Moving returns the records of the volumes of a move.
func Moving(v *store.View, moveID string) []*localvolume.Record {
	var found []*localvolume.Record
	for r := range All(v) {
		if r.Move != nil && r.Move.ID == moveID {
			found = append(found, r)
		}
	}
	return found
}

// UndoMove ends a move and leaves the source current. dueToTarget means that another target may work.
func UndoMove(tx *store.Tx, moveID, why string, dueToTarget bool, now time.Time) error {
	for _, r := range Moving(tx.View, moveID) {
		result := resultOf(r, now)
		result.Error = why
		if last := r.LastMove; last != nil && now.Sub(last.At) < 2*retryDelay(last) {
			result.Retries = last.Retries + 1
		}
		if dueToTarget && r.Move.Automatic {
			result.Unfit = []string{r.Move.To.ID}
			if !RetryAt(r, now).IsZero() {
				result.Unfit = append(result.Unfit, r.LastMove.Unfit...)
			}
		}
		r.Move, r.LastMove = nil, result
		if err := Put(tx, r); err != nil {
			return err
		}
	}
	return nil
}

// Arrival is what a move has learned about one volume: the token on the target, and Usage.LastChange of the source.
type Arrival struct {
	Token      string
	LastChange int64
}

// FinishMove makes the target of a move the home. arrivals has an entry for the name of each volume.
func FinishMove(tx *store.Tx, moveID string, arrivals map[string]Arrival, now time.Time) error {
	for _, r := range Moving(tx.View, moveID) {
		if err := retokenStandbys(tx, r, arrivals[r.Name].Token); err != nil {
			return err
		}
		r.LastMove = resultOf(r, now)
		r.AddCopy(localvolume.Copy{
			Node: r.Node, Origin: localvolume.Moved, Since: now, Token: r.Token, LastChange: arrivals[r.Name].LastChange,
		})
		r.Place(r.Move.To, r.Created)
		r.Move, r.Token = nil, arrivals[r.Name].Token
		if err := Put(tx, r); err != nil {
			return err
		}
	}
	return nil
}

func resultOf(r *localvolume.Record, now time.Time) *localvolume.MoveResult {
	return &localvolume.MoveResult{ID: r.Move.ID, From: r.Node, To: r.Move.To, At: now, Automatic: r.Move.Automatic}
}

// MinRetryDelay is how long a failed move holds back automatic ones at first.
const MinRetryDelay = 30 * time.Second

// retryDelay doubles with each further failure, up to 16 minutes. It is zero for a move that has succeeded.
func retryDelay(last *localvolume.MoveResult) time.Duration {
	if last.Error == "" {
		return 0
	}
	return MinRetryDelay << min(last.Retries, 5)
}

// RetryAt returns until when the last failed move of a volume holds back automatic ones. It is zero if none
// does now.
func RetryAt(r *localvolume.Record, now time.Time) time.Time {
	last := r.LastMove
	// A time far in the future is from a leader with a wrong clock.
	if last == nil || now.Sub(last.At).Abs() >= retryDelay(last) {
		return time.Time{}
	}
	return last.At.Add(retryDelay(last))
}

func unmet(format string, args ...any) error {
	return errdefs.ErrConflict.WithMessage(fmt.Sprintf(format, args...))
}

func errUnknown(volume string) error {
	return errdefs.ErrNotFound.WithMessage(fmt.Sprintf("the swarm has no record of a volume %s: it records the local "+
		"volumes of replicated services and jobs; see skep volume ls", volume))
}

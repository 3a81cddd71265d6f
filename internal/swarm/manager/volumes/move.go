package volumes

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/go-units"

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
	group = group.To(target, req.Automatic)
	if err := group.CheckMove(target, req.Reserved); err != nil {
		return "", nil, err
	}
	move := &localvolume.Move{
		ID: randomid.New(), To: localvolume.NodeOf(target), Phase: localvolume.Checking,
		Automatic: req.Automatic, Replace: req.Replace,
	}
	if !req.Replace {
		move.Standby = group.StandbyOn(req.To)
	}
	for _, r := range slices.DeleteFunc(group.Records, isOnlyReserved) {
		r.Move = move
		if err := Put(tx, r); err != nil {
			return "", nil, err
		}
		names = append(names, r.Name)
	}
	return move.ID, names, nil
}

// isOnlyReserved reports whether a directory has a home, but cannot have data there: no task was ever assigned to it.
func isOnlyReserved(r *localvolume.Record) bool { return r.Reserved && !r.Created && r.Claimant == "" }

// moveReservations gives a new home to the directories in the group of first that are only reserved. It must be called
// before the home of first changes.
func moveReservations(tx *store.Tx, first *localvolume.Record, to localvolume.Node, automatic bool) (err error) {
	for _, r := range GroupOf(tx.View, Users(tx.View), first).To(tx.Nodes.Get(to.ID), automatic).Records {
		if isOnlyReserved(r) {
			r.Node = to
			err = cmp.Or(err, Put(tx, r))
		}
	}
	return err
}

// checkSource returns an error if the group cannot leave its home now.
func (g *Group) checkSource() error {
	hasData := slices.ContainsFunc(g.Records, func(r *localvolume.Record) bool { return r.Created })
	for _, r := range g.Records {
		switch {
		case r.Move != nil:
			return unmet("volume %s is being moved to %s already", r.Name, r.Move.To)
		case !r.Created && (!isOnlyReserved(r) || !hasData):
			return unmet("volume %s has not been created on %s yet", r.Name, r.Node)
		case r.Unverified:
			return unmet("another node may have newer data of volume %s; if not: skep volume use %[1]s %s", r.Name, r.Node)
		}
	}
	home := g.view.Nodes.Get(g.Home().ID)
	if isShuttingDown(home) && g.lease() != nil {
		return nil // the machine waits for this move
	}
	return cmp.Or(checkEnd(home, g.Home()), g.checkDirectories(home))
}

func isShuttingDown(n *swarmv1.Node) bool {
	return !tasks.NodeDown(n) && extension.ShutdownOf(n) != extension.NoShutdown
}

// checkDirectories returns an error if the group has a directory, and n is too old to move one.
func (g *Group) checkDirectories(n *swarmv1.Node) error {
	for _, r := range g.Records {
		if localvolume.IsDirectory(r.Name) && !extension.CapabilitiesOf(n.GetDescription()).StackData {
			return unmet("skep on %s is too old to move the directory %s; upgrade it first", localvolume.NodeOf(n), r.Name)
		}
	}
	return nil
}

// CheckTarget returns an error if a user cannot move the group to a node, or its followers could not run there.
func (g *Group) CheckTarget(n *swarmv1.Node) error { return g.To(n, false).CheckMove(n, nil) }

// CheckMove is CheckTarget for a result of To. reserved is MoveRequest.Reserved. The followers of the data that is on
// its way to the node need their room, too.
func (g *Group) CheckMove(n *swarmv1.Node, reserved *nodeset.Allocation) error {
	if err := cmp.Or(g.checkSource(), g.checkReceiver(n), g.checkMounts(n), g.checkDirectories(n)); err != nil {
		return err
	}
	for r := range All(g.view) {
		if r.Move != nil && r.Move.To.ID == n.GetId() {
			g = union(g.partOf(r), g)
		}
	}
	return g.checkRoom(n, reserved)
}

// checkReceiver has the checks of a node that moves and standbys share, except for checkRoom.
func (g *Group) checkReceiver(n *swarmv1.Node) error {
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
	if err := checkActive(n); err != nil {
		return err
	}
	for _, r := range g.Records {
		if r.Target != "" && !keepsAnonymous(n) {
			return unmet("skep on %s is too old to mount the anonymous volume %s; upgrade it first", target, r.Name)
		}
		if c := r.CopyOn(target.ID); c != nil && c.Origin == localvolume.Separate {
			return unmet("service %s uses a volume %s of its own on %s", c.Service, r.Name, target)
		}
	}
	return g.checkConstraints(n)
}

// CheckAllowed returns an error if a follower of the first volume's part is not allowed on a node, whatever the node's
// load and state. A move of the other parts to that node leaves this part behind.
func (g *Group) CheckAllowed(n *swarmv1.Node) error {
	return cmp.Or(g.parts[0].checkConstraints(n), g.parts[0].checkMounts(n))
}

func (g *Group) checkConstraints(n *swarmv1.Node) error {
	for _, s := range g.required {
		if !MeetsConstraints(s.GetSpec().GetTask(), n) {
			return unmet("node %s does not meet the constraints of service %s; change them first", localvolume.NodeOf(n), nameOf(s))
		}
	}
	return nil
}

// isAbsentFrom reports whether a node lacks data that has no home, such as a path of the machines. r may be nil.
func isAbsentFrom(r *localvolume.Record, nodeID string) bool {
	hasNoHome := r != nil && (r.State == localvolume.Shared || r.PerNode)
	return hasNoHome && !slices.Contains(r.Candidates, nodeID)
}

// checkMounts returns an error if a follower mounts something without a home that a node lacks.
func (g *Group) checkMounts(n *swarmv1.Node) error {
	target := localvolume.NodeOf(n)
	for _, s := range g.required {
		for _, m := range localvolume.MountsOfSlot(s, localvolume.FirstSlot(s)) {
			r, _ := RecordFor(g.view, m)
			if isAbsentFrom(r, target.ID) {
				return unmet("node %s lacks %s, which service %s mounts; provide it there first", target, r.Name, nameOf(s))
			}
		}
	}
	return nil
}

// checkRoom returns an error if the group's replicas would not fit on a node beside its other tasks and
// MoveRequest.Reserved.
func (g *Group) checkRoom(n *swarmv1.Node, reserved *nodeset.Allocation) error {
	v, nodes := g.view, nodeset.New()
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

// Targets returns the IDs of the nodes to which the group can move without a user's command, and which take the most of
// it. Without any, it returns the reason. automatic is as in To, reserved has MoveRequest.Reserved by node ID, and the
// unfit nodes are left out. The node of a standby with a lease is the only target, if it can take the data.
func (g *Group) Targets(automatic bool, reserved map[string]*nodeset.Allocation, unfit []string) ([]string, error) {
	bySize, most, example := map[int][]string{}, 0, ""
	for n := range g.view.Nodes.All() {
		id, moving := n.GetId(), g.To(n, automatic)
		switch err := moving.CheckMove(n, reserved[id]); {
		case id == g.Home().ID:
		case err == nil && moving.StandbyOn(id) != "" && !slices.Contains(unfit, id):
			return []string{id}, nil
		case err == nil && isShuttingDown(g.view.Nodes.Get(g.Home().ID)): // there is no time to copy all data
		case err == nil && slices.Contains(unfit, id):
			most = max(most, len(moving.Records)) // a failed attempt must not split the group
		case err != nil:
			example = cmp.Or(example, " ("+err.Error()+")")
		case !moving.KeepsCopiesOn(id):
			example = fmt.Sprintf(" without replacing other data (see skep volume ls; to delete it: skep volume move --replace %s %s)",
				g.Records[0].Name, localvolume.NodeOf(n))
		default:
			size := len(moving.Records)
			bySize[size], most = append(bySize[size], id), max(most, size)
		}
	}
	if len(bySize[most]) == 0 {
		return nil, unmet("no other node can take it%s", example)
	}
	return bySize[most], nil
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

func checkActive(n *swarmv1.Node) error {
	if n.GetSpec().GetAvailability() != swarmv1.NodeSpec_ACTIVE {
		return unmet("node %s takes no tasks; run docker node update --availability active %[1]s first", localvolume.NodeOf(n))
	}
	return nil
}

// checkEnd returns an error if n cannot be the source or the target of a move.
func checkEnd(n *swarmv1.Node, name localvolume.Node) error {
	switch {
	case tasks.NodeDown(n):
		return unmet("node %s is down", name)
	case isShuttingDown(n):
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
		err := cmp.Or(moveReservations(tx, r, r.Move.To, r.Move.Automatic), retokenStandbys(tx, r, arrivals[r.Name].Token))
		if err != nil {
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

// OverLimit returns the error for volumes that together are too large to move without a user's command.
func OverLimit(records []*localvolume.Record, limit int64) error {
	subject := "it has"
	if len(records) > 1 {
		subject = fmt.Sprintf("the %d volumes that move together have", len(records))
	}
	return fmt.Errorf("%s more than %s (--volume-move-limit)", subject, units.BytesSize(float64(limit)))
}

func unmet(format string, args ...any) error {
	return errdefs.ErrConflict.WithMessage(fmt.Sprintf(format, args...))
}

func errUnknown(volume string) error {
	return errdefs.ErrNotFound.WithMessage(fmt.Sprintf("the swarm has no record of a volume %s: it records the local "+
		"volumes of replicated services and jobs; see skep volume ls", volume))
}

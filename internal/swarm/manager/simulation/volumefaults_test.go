package simulation

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/replacement"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// volumeEvents returns the events that only swarms with volumes have.
func (w *simulatedSwarm) volumeEvents() []event {
	return []event{
		{5, w.createWithVolumes}, {2, w.createAgain}, {2, w.scaleToZeroAndBack}, {3, w.changeConstraints},
		{1, w.changePolicy}, {4, w.moveVolume}, {12, w.disturbMove}, {1, w.cancelMove}, {3, w.drainHolder},
		{2, w.giveUp}, {2, w.useCopy}, {2, w.loseHolder}, {2, w.rejoin}, {1, w.fillDisk}, {4, w.repair},
		{3, w.createReader}, {3, w.scaleAcrossOne}, {2, w.prune}, {1, w.removeByName}, {1, w.removeOnEngine},
		{2, w.unmount}, {3, w.backUp}, {1, w.restore}, {3, w.storage.stopWriters},
	}
}

// createWithVolumes creates a service or job with new volumes, or with those of another one.
func (w *simulatedSwarm) createWithVolumes() {
	if w.log.committedStore.View().Services.Len() >= maxServices {
		return
	}
	name := serviceName(w.services)
	w.services++
	spec := w.spec(name)
	for w.rng.IntN(3) > 0 && !isOrdinary(spec) {
		spec = w.spec(name)
	}
	second := len(w.volumes) > 0 && w.rng.IntN(3) == 0
	perSlot := !second && spec.GetReplicated() != nil && w.rng.IntN(4) == 0
	if !perSlot {
		delete(spec.Annotations.Labels, skeplabel.Autoscale)
	}
	if r := spec.GetReplicated(); r != nil {
		r.Replicas = 1
		if perSlot || w.rng.IntN(5) == 0 {
			r.Replicas += uint64(w.rng.IntN(minNodes))
		}
	} else if job := spec.GetReplicatedJob(); job != nil {
		job.TotalCompletions, job.MaxConcurrent = 1, 1
	}
	if w.rng.IntN(8) == 0 {
		spec.Annotations.Labels[skeplabel.VolumePolicy] = string(skeplabel.VolumeLeave)
	}
	if w.sharesData && w.rng.IntN(4) > 0 {
		spec.Annotations.Labels[skeplabel.SharedData] = "true"
	}
	c := spec.Task.GetContainer()
	for i := range pick(w, 1, 1, 2) {
		m := &swarmv1.Mount{Type: swarmv1.Mount_VOLUME, Target: fmt.Sprintf("/data%d", i)}
		if second && (i == 0 || w.rng.IntN(2) == 0) {
			m.Source, m.Readonly = pick(w, w.volumes...), w.rng.IntN(3) == 0
		} else {
			m.Source = w.newVolume(fmt.Sprintf("%s%c", name, 'a'+i), perSlot)
		}
		if i == 0 || m.Source != c.Mounts[0].Source {
			c.Mounts = append(c.Mounts, m)
		}
	}
	w.create(spec)
}

// createReader creates a service or a job that reads one or two volumes, as a backup does.
func (w *simulatedSwarm) createReader() {
	if w.log.committedStore.View().Services.Len() > maxServices || len(w.volumes) == 0 {
		return
	}
	name := serviceName(w.services)
	w.services++
	spec := w.spec(name)
	for wantsJob := w.rng.IntN(2) == 0; wantsJob && spec.GetReplicatedJob() == nil; {
		spec = w.spec(name)
	}
	c := spec.Task.GetContainer()
	for _, volume := range slices.Compact([]string{pick(w, w.volumes...), pick(w, w.volumes...)}) {
		c.Mounts = append(c.Mounts, &swarmv1.Mount{
			Type: swarmv1.Mount_VOLUME, Source: volume, Target: "/" + volume, Readonly: true,
		})
	}
	w.create(spec)
}

// scaleAcrossOne gives a service with one replica several, and any other service one.
func (w *simulatedSwarm) scaleAcrossOne() {
	w.changeService(w.serviceWithVolumes(), "scale", func(s *swarmv1.ServiceSpec) {
		if r := s.GetReplicated(); r.GetReplicas() == 1 {
			r.Replicas = pick[uint64](w, 2, 3, 4)
		} else if r != nil {
			r.Replicas = 1
		}
	})
}

// isOrdinary reports whether a service is replicated, and has an image that works.
func isOrdinary(s *swarmv1.ServiceSpec) bool {
	return s.GetReplicated() != nil && strings.HasPrefix(s.GetTask().GetContainer().GetImage(), lasting)
}

// newVolume returns the source of a mount. Some volumes are too large to move by themselves, and some are
// filled beforehand, on one node or on two.
func (w *simulatedSwarm) newVolume(name string, perSlot bool) (source string) {
	source, names := name, []string{name}
	if perSlot {
		source, names = name+"-"+slotTemplate, []string{name + "-1", name + "-2"}
	}
	w.volumes = append(w.volumes, names...)
	for _, name := range names {
		size := pick[int64](w, 1<<20, 1<<20, 1<<20, 200<<20, 400<<20, moveLimit+1)
		w.storage.mu.Lock()
		w.storage.sizes[name] = size
		w.storage.mu.Unlock()
		for _, i := range w.rng.Perm(len(w.nodes))[:pick(w, 0, 0, 0, 0, 0, 0, 1, 1, 2)] {
			if w.isUp(w.nodes[i]) {
				w.storage.fill(w.nodes[i].id, name, pick(w, "", "", "compose"))
			}
		}
	}
	w.storage.checkConnections()
	return source
}

func (w *simulatedSwarm) isUp(n *node) bool {
	ready := w.log.committedStore.View().Nodes.Get(n.id).GetStatus().GetState() == swarmv1.NodeStatus_READY
	return ready && n.stop != nil
}

// serviceWithVolumes returns a random service that has volumes, or nil.
func (w *simulatedSwarm) serviceWithVolumes() *swarmv1.Service {
	for range maxServices {
		if s := w.service(); len(s.GetSpec().GetTask().GetContainer().GetMounts()) > 0 {
			return s
		}
	}
	return nil
}

// createAgain removes a service and creates it again, like docker stack rm and deploy.
func (w *simulatedSwarm) createAgain() {
	if s := w.serviceWithVolumes(); s != nil {
		w.remove(s)
		time.Sleep(pick(w, 0, w.upTo(3*time.Second)))
		w.create(proto.CloneOf(s.GetSpec()))
	}
}

func (w *simulatedSwarm) scaleToZeroAndBack() {
	s := w.serviceWithVolumes()
	if s.GetSpec().GetReplicated() == nil {
		return
	}
	for _, replicas := range []uint64{0, pick(w, 1, s.GetSpec().GetReplicated().GetReplicas())} {
		latest := w.log.committedStore.View().Services.Get(s.GetId())
		w.changeService(latest, "scale", func(s *swarmv1.ServiceSpec) { s.GetReplicated().Replicas = replicas })
		time.Sleep(pick(w, 0, w.upTo(3*time.Second)))
	}
}

func (w *simulatedSwarm) changeConstraints() {
	s := w.serviceWithVolumes()
	if s == nil || tasks.IsGlobal(s) {
		return
	}
	w.changeService(s, "change the constraints of", func(s *swarmv1.ServiceSpec) {
		rule := pick(w, "node.hostname=="+w.node().hostname, "node.hostname!="+w.node().hostname, "node.labels.zone==a")
		s.Task.Placement = &swarmv1.Placement{Constraints: []string{rule}}
	})
}

func (w *simulatedSwarm) changePolicy() {
	w.changeService(w.serviceWithVolumes(), "change the policy of", func(s *swarmv1.ServiceSpec) {
		if s.Annotations.Labels == nil {
			s.Annotations.Labels = map[string]string{}
		}
		s.Annotations.Labels[skeplabel.VolumePolicy] = string(pick(w, skeplabel.VolumeWait, skeplabel.VolumeLeave))
	})
}

// record returns a random record, or nil. It prefers those that match.
func (w *simulatedSwarm) record(matches func(*localvolume.Record) bool) *localvolume.Record {
	all := slices.SortedFunc(records.All(w.log.committedStore.View()), func(a, b *localvolume.Record) int {
		return strings.Compare(a.Name, b.Name)
	})
	w.rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	if len(all) == 0 {
		return nil
	}
	return all[max(0, slices.IndexFunc(all, matches))]
}

// holder returns the node with the current copy of a volume, or nil. r may be nil.
func (w *simulatedSwarm) holder(r *localvolume.Record) *node {
	if r == nil {
		return nil
	}
	return w.nodeByID(r.Node.ID)
}

func (w *simulatedSwarm) nodeByID(id string) *node {
	i := slices.IndexFunc(w.nodes, func(n *node) bool { return n.id == id })
	if i < 0 {
		return nil
	}
	return w.nodes[i]
}

func (w *simulatedSwarm) canMove(r *localvolume.Record) bool {
	return r.Move == nil && w.holder(r) != nil && w.isUp(w.holder(r))
}

func (w *simulatedSwarm) moveVolume() { w.startMove(w.record(w.canMove)) }

// startMove asks for the move of a volume, often back to a node that had it. r may be nil.
func (w *simulatedSwarm) startMove(r *localvolume.Record) {
	if r == nil {
		return
	}
	to := w.node()
	if len(r.Mountable()) > 0 && w.rng.IntN(2) == 0 {
		to = w.nodeByID(pick(w, r.Mountable()...).Node.ID)
	}
	for tries := 0; to == nil || (tries < 3 && (to.id == r.Node.ID || !w.isUp(to))); tries++ {
		to = w.node()
	}
	req := replacement.MoveRequest{Volume: r.Name, To: to.id, Replace: w.rng.IntN(6) == 0}
	w.command(fmt.Sprintf("move %s to %s, replace: %v", r.Name, to.id, req.Replace), func(tx *store.Tx) (func(), error) {
		_, _, err := replacement.StartMove(tx, req)
		return nil, err
	})
}

// command runs a command of skep volume. The effect that f returns is called if the transaction is committed,
// even if the user never learns that.
func (w *simulatedSwarm) command(what string, f func(*store.Tx) (effect func(), err error)) {
	w.commands++
	id := fmt.Sprintf("command-%d", w.commands)
	_ = w.request(what, func(ctx context.Context, m *manager) error {
		return m.store.Update(ctx, func(tx *store.Tx) error {
			effect, err := f(tx)
			if err != nil || effect == nil {
				return err
			}
			w.storage.mu.Lock()
			w.storage.commands[id] = effect
			w.storage.mu.Unlock()
			spec := &swarmv1.ConfigSpec{Annotations: &swarmv1.Annotations{Name: id}}
			return tx.Create(&swarmv1.Config{Id: id, Spec: spec})
		})
	})
}

var movePhases = []localvolume.MovePhase{
	localvolume.Checking, localvolume.Stopping, localvolume.Copying, localvolume.Installing,
}

// The faults that disturbMove aims at each phase.
const (
	cutSource = "power cuts of the source"
	cutTarget = "power cuts of the target"
	cutLeader = "power cuts of the leader"
	otherHits = "other faults"
)

func hitCounter(fault string, phase localvolume.MovePhase) string {
	return fmt.Sprintf("%s while %s", fault, phase)
}

// disturbMove starts a move, by a command or a drain, and causes a fault in one of its phases.
func (w *simulatedSwarm) disturbMove() {
	r := w.record(w.canMove)
	if r == nil || !w.canMove(r) {
		w.repair()
		return
	}
	if w.rng.IntN(4) == 0 {
		w.updateNode(r.Node.ID, swarmv1.NodeSpec_DRAIN, "")
		defer w.updateNode(r.Node.ID, swarmv1.NodeSpec_ACTIVE, "")
		time.Sleep(40 * time.Millisecond)
	} else {
		w.startMove(r)
	}
	r = w.awaitPhase(r.Name, pick(w, 0, 1, 1, 2, 3, 3, 3)) // many moves fail before the later phases
	if r == nil || w.holder(r) == nil || w.nodeByID(r.Move.To.ID) == nil {
		return
	}
	source, target := w.holder(r), w.nodeByID(r.Move.To.ID)
	fault := pick(w, cutSource, cutTarget, cutLeader, otherHits)
	w.storage.mu.Lock()
	w.storage.counts[hitCounter(fault, r.Move.Phase)]++
	w.storage.mu.Unlock()
	switch fault {
	case cutSource:
		w.reboot(source)
	case cutTarget:
		w.reboot(target)
	case cutLeader:
		old, _ := w.log.leading()
		old.engines.restart()
		w.elect()
	default:
		fillTarget := func() { w.storage.setFull(target.id, true) }
		pick(w, w.cancelMove, w.cancelMove, w.elect, fillTarget, w.updateService, w.createAgain, w.createWithVolumes)()
	}
}

// awaitPhase returns the record of a volume a moment after its move has reached a phase, given by its index.
// It returns nil if the move ends first, or takes too long.
func (w *simulatedSwarm) awaitPhase(volume string, phase int) *localvolume.Record {
	for end := time.Now().Add(10 * time.Second); time.Now().Before(end); {
		time.Sleep(w.upTo(20 * time.Millisecond))
		r := records.Get(w.log.committedStore.View(), volume)
		if r == nil || r.Move == nil {
			return nil
		}
		if slices.Index(movePhases, r.Move.Phase) >= phase {
			return r
		}
	}
	return nil
}

// reboot cuts the power of a machine. Half of them come back at once.
func (w *simulatedSwarm) reboot(n *node) {
	w.cutPower(n)
	if w.rng.IntN(2) == 0 {
		time.Sleep(w.upTo(2 * time.Second))
		n.startAgent()
	}
}

func (w *simulatedSwarm) cancelMove() {
	if r := w.record(func(r *localvolume.Record) bool { return r.Move != nil }); r != nil {
		w.command("cancel the move of "+r.Name, func(tx *store.Tx) (func(), error) {
			return nil, replacement.Cancel(tx, r.Name, time.Now())
		})
	}
}

func (w *simulatedSwarm) drainHolder() {
	if n := w.holder(w.record(w.canMove)); n != nil {
		w.updateNode(n.id, swarmv1.NodeSpec_DRAIN, "")
	}
}

// isStuck reports whether the writers of a volume probably wait for a user.
func (w *simulatedSwarm) isStuck(r *localvolume.Record) bool {
	return r.Move == nil && (!w.canMove(r) || r.State != localvolume.Placed)
}

func (w *simulatedSwarm) giveUp() {
	r := w.record(w.isStuck)
	if r == nil {
		return
	}
	w.command("give up "+r.Name, func(tx *store.Tx) (func(), error) {
		return func() { w.storage.onGiveUp(r.Name) }, replacement.GiveUp(tx, r.Name, time.Now())
	})
}

func (w *simulatedSwarm) useCopy() {
	r := w.record(w.isStuck)
	if r == nil || len(w.storage.holders(r.Name)) == 0 {
		return
	}
	node := pick(w, w.storage.holders(r.Name)...)
	leader, _ := w.log.leading()
	found, _ := leader.engines.Inspect(context.Background(), node, r.Name) // the command also works without an answer
	w.command(fmt.Sprintf("use %s on %s", r.Name, node), func(tx *store.Tx) (func(), error) {
		effect := func() { w.storage.settle(r.Name, node); w.storage.counts["uses of a copy"]++ }
		return effect, replacement.Use(tx, r.Name, node, found, time.Now())
	})
}

// loseHolder takes a node with a volume away until it counts as down. The user may then do without it.
func (w *simulatedSwarm) loseHolder() {
	n := w.holder(w.record(w.canMove))
	if n == nil {
		return
	}
	pick(w, w.cutPower, w.isolate)(n)
	w.until(20*time.Second, func(view *store.View) string {
		if tasks.NodeDown(view.Nodes.Get(n.id)) {
			return ""
		}
		return "it is up"
	})
	if i := slices.Index(w.nodes, n); i > 0 && w.rng.IntN(3) == 0 {
		w.replace(i)
		return
	}
	pick(w, w.giveUp, w.useCopy, w.repair)()
}

// rejoin lets a machine that was removed join again, with its hostname and its disk, and a new ID.
func (w *simulatedSwarm) rejoin() {
	for _, old := range w.removed {
		isSuccessor := func(n *node) bool { return n.hostname == old.hostname && n != old }
		if slices.ContainsFunc(slices.Concat(w.nodes, w.removed), isSuccessor) {
			continue // each machine returns once
		}
		w.cutPower(old)
		n := w.join(fmt.Sprintf("n%d", len(w.nodes)+len(w.removed)+1), old.hostname, old.dir != "")
		w.nodes = append(w.nodes, n)
		return
	}
}

func (w *simulatedSwarm) fillDisk() {
	n := w.node()
	w.transcript.logf("the disk of %s is full", n.id)
	w.storage.setFull(n.id, true)
}

// repair brings all machines back, since few moves would begin otherwise.
func (w *simulatedSwarm) repair() {
	w.connect()
	w.repairEngine()
	for _, n := range w.nodes {
		n.startAgent()
		w.storage.setFull(n.id, false)
	}
}

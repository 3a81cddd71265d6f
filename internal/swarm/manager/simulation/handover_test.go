package simulation

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/scheduler"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/manager/volumes/volumeapi"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// The counts of imports and restores.
const (
	imported = "imports of volumes"
	restored = "restores of volumes"
	resumed  = "installations of imports that were resumed"
)

// stagedImport is the data of an import or a restore on its node.
type stagedImport struct {
	data map[string]*write // by volume
	// older has an entry for each volume that is installed, with the name of its former data or "".
	older map[string]string
	// isCurrent is set once the managers have committed it.
	isCurrent bool
}

func isHandover(m *localvolume.Move) bool {
	return m != nil && (m.Kind == localvolume.ImportMove || m.Kind == localvolume.RestoreMove)
}

// stage puts new data for a load on its node.
func (s *storage) stage(attempt string, l localvolume.Load) {
	s.mu.Lock()
	defer s.mu.Unlock()
	staged := &stagedImport{data: map[string]*write{}, older: map[string]string{}}
	for _, name := range l.Names {
		s.writes++
		staged.data[name] = &write{number: s.writes, by: "an archive", at: time.Now()}
	}
	s.disks[l.Node.ID].imports[attempt] = staged
}

// checkImport returns the error that keeps an attempt from its installation.
func (d *disk) checkImport(attempt string, parts []localvolume.Part, mayBeUsed bool) error {
	if d.imports[attempt] == nil {
		return fmt.Errorf("%s has no data of the import", d.hostname)
	}
	for _, part := range parts {
		if !mayBeUsed && d.inUse(part.Name) {
			return errInUse(d.hostname, part.Name)
		}
	}
	return nil
}

func (e *volumeEngines) CheckImport(ctx context.Context, node, attempt string, parts []localvolume.Part, mayBeUsed bool) error {
	_, err := call(ctx, e, node, 0, func(d *disk) (any, error) { return nil, d.checkImport(attempt, parts, mayBeUsed) })
	return err
}

// CommitImport may fail between two parts.
func (e *volumeEngines) CommitImport(ctx context.Context, node, attempt string, parts []localvolume.Part) (map[string]string, error) {
	return call(ctx, e, node, 0, func(d *disk) (map[string]string, error) {
		if err := d.checkImport(attempt, parts, false); err != nil {
			return nil, err
		}
		defer e.announce(node)
		staged := d.imports[attempt]
		if len(staged.older) > 0 {
			e.counts[resumed]++
		}
		for _, part := range parts {
			if _, isInstalled := staged.older[part.Name]; isInstalled {
				continue
			}
			staged.older[part.Name] = e.replace(node, part.Name, volumeCopy{data: staged.data[part.Name]}, localvolume.Former{})
			if e.faulty && e.rng.IntN(6) == 0 {
				return nil, errNoAnswer(node)
			}
		}
		return maps.Clone(staged.older), nil
	})
}

func (e *volumeEngines) DiscardImport(ctx context.Context, node, attempt string, _ []localvolume.Part) error {
	_, err := call(ctx, e, node, 0, func(d *disk) (any, error) {
		delete(d.imports, attempt)
		return nil, nil
	})
	return err
}

// checkWhole checks that a task does not start between the installation of an import and its commit. s.mu is held.
func (s *storage) checkWhole(node string, t *swarmv1.Task) {
	for _, staged := range s.disks[node].imports {
		isImported := func(m mount) bool { return staged.data[m.volume] != nil }
		if len(staged.older) > 0 && !staged.isCurrent && slices.ContainsFunc(mountsOf(t), isImported) {
			s.rules.violation("half of the data: %s starts on %s while an import is installed", taskName(t), node)
		}
	}
}

// checkHandover checks a change of a record that was being imported or restored. s.mu is held.
func (s *storage) checkHandover(was, r *localvolume.Record) {
	if r.Move != nil {
		return
	}
	target := was.Move.To.ID
	former := s.home(r.Name).data
	staged := s.disks[target].imports[was.Move.ID]
	if records.HandoverOf(s.rules.truth(), was.Move.ID).Error != "" {
		s.counts[was.Move.Kind.String()+"s undone while "+string(was.Move.Phase)]++
		if r.Node.ID != was.Node.ID || staged != nil && len(staged.older) > 0 {
			s.rules.violation("bad import: it was undone after it has changed %s", r.Name)
		}
		return
	}
	if staged == nil || r.Node.ID != target || s.copyOn(target, r.Name).data != staged.data[r.Name] {
		s.rules.violation("bad import: %s lacks its new data on %s", r.Name, r.Node)
		return
	}
	hasFormer := func(c localvolume.Copy) bool {
		return s.copyOn(c.Node.ID, cmp.Or(c.Place, r.Name)).data.includes(former)
	}
	if former != nil && !slices.ContainsFunc(r.Copies, hasFormer) {
		s.rules.violation("bad import: the record of %s names no copy with %v", r.Name, former)
	}
	// A later move may still replace what an earlier one has left, because the copy with the former data has all of that.
	for _, c := range r.Mountable() {
		if left := s.copyOn(c.Node.ID, r.Name).data; c.Origin == localvolume.Moved && former.includes(left) {
			s.home(r.Name).expendable = append(s.home(r.Name).expendable, left)
		}
	}
	staged.data[r.Name].at = time.Now() // no standby can have it before now
	staged.isCurrent = true
	s.settle(r.Name, target)
	s.counts[was.Move.Kind.String()+"s of volumes"]++
}

// importStack stops a stack, imports all its data, and starts the stack again without waiting for the import.
func (w *simulatedSwarm) importStack() {
	stack := pick(w, dataStacks...)
	w.scaleStack(stack, 0)
	time.Sleep(w.upTo(time.Second)) // the import is refused until the orchestrator has seen that
	w.handOver(stack, &localvolume.Handover{Kind: localvolume.ImportMove})
}

// restoreStack restores other data under the present services of a stack.
func (w *simulatedSwarm) restoreStack() {
	stack := pick(w, dataStacks...)
	h := &localvolume.Handover{Kind: localvolume.RestoreMove, Stacks: []string{stack}, Command: skeplabel.HeldByRestore + stack}
	for _, s := range records.ServicesOf(w.log.committedStore.View(), stack) {
		h.Services = append(h.Services, localvolume.Spec{Service: &swarmv1.Service{Spec: s.GetSpec(), AnonymousVolumes: s.GetAnonymousVolumes()}})
	}
	w.handOver(stack, h)
}

// scaleStack gives each service of a stack some replicas. Like docker stack deploy, it drops the label of a restore.
func (w *simulatedSwarm) scaleStack(stack string, replicas uint64) {
	for _, s := range records.ServicesOf(w.log.committedStore.View(), stack) {
		w.changeService(s, "scale", func(spec *swarmv1.ServiceSpec) {
			spec.GetReplicated().Replicas = replicas
			delete(spec.GetAnnotations().GetLabels(), skeplabel.HeldLabel)
		})
	}
}

// handOver lets the leader replace all data of a stack, causes a fault in one of the phases, and waits for the end.
func (w *simulatedSwarm) handOver(stack string, h *localvolume.Handover) {
	w.commands++
	h.ID = fmt.Sprint("handover-", w.commands)
	if w.startHandover(stack, h) == nil {
		w.awaitPhase(h.Loads[0].Names[0], pick(w, 0, 1, 3, 3))
		pick(w, w.elect, func() { w.reboot(w.nodeByID(h.Loads[0].Node.ID)) }, func() {})()
	}
	w.scaleStack(stack, 1)
	time.Sleep(w.upTo(30 * time.Second))
	w.repair()
	w.storage.checkConnections()
	w.await(func(view *store.View) string {
		if op := records.OperationOf(view, h.ID); op != nil {
			return fmt.Sprintf("the %s of %s does not end: %+v", h.Kind, stack, op.Source)
		}
		return ""
	})
	isStopped := func(s *swarmv1.Service) bool { return s.GetSpec().GetReplicated().GetReplicas() == 0 }
	for slices.ContainsFunc(records.ServicesOf(w.log.committedStore.View(), stack), isStopped) {
		w.scaleStack(stack, 1)
		time.Sleep(time.Second)
	}
}

// startHandover gives a handover its load, on the node of the scheduler's choice or the user's, and sends it to the leader.
func (w *simulatedSwarm) startHandover(stack string, h *localvolume.Handover) error {
	view := w.log.committedStore.View()
	names := records.NamesOf(placedOf(view, stack))
	slices.Sort(names)
	wanted := localvolume.NodeOf(view.Nodes.Get(w.node().id))
	h.Loads = []localvolume.Load{{Names: names, Stack: stack, Node: pick(w, wanted, localvolume.Node{})}}
	nodes, problems := scheduler.New(scheduler.Config{}).PlaceLoads(view, h, time.Now())
	if problems[0] != nil {
		return problems[0]
	}
	h.Loads[0].Node = nodes[0]
	w.storage.stage(h.ID, h.Loads[0])
	encoded, err := json.Marshal(h)
	if err != nil {
		return err
	}
	return w.request(fmt.Sprintf("%s %s on %s", h.Kind, stack, nodes[0]), func(ctx context.Context, m *manager) error {
		_, err := volumeapi.New(m.checker(), nil).HandOver(ctx, &skepv1.HandOverRequest{Step: skepv1.HandOverRequest_START, Handover: encoded})
		return err
	})
}

package simulation

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/manager/volumes/volumeapi"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/ops/handover"
	"github.com/skep/skep/internal/swarm/ops/snapshots/catalog"
	"github.com/skep/skep/internal/swarm/ops/snapshots/contents"
)

// This file saves, tests and restores stacks. It stands in for package snapshots, which needs restic and real files. All
// machines are up meanwhile, so none of these commands may fail.

// The counts of snapshots.
const (
	savedStacks    = "snapshots of stacks"
	passedTests    = "tests of snapshots that have passed"
	restoredStacks = "restores of stacks"
)

// savedStack is a snapshot in the repository.
type savedStack struct {
	manifest []byte            // JSON
	data     map[string]*write // by volume
}

// withNeighbor returns the stacks that are saved and restored together.
func (s *oddStack) withNeighbor() []*oddStack {
	if s.neighbor == nil {
		return []*oddStack{s}
	}
	return []*oddStack{s, s.neighbor}
}

func (w *oddSwarm) saveStack(s *oddStack) {
	for _, s := range s.withNeighbor() {
		w.transcript.logf("user: save %s", s.name)
		saved, err := w.collect(s.name)
		if err != nil {
			w.rules.violation("stack %s cannot be saved: %v", s.name, err)
			continue
		}
		s.saved = saved
		w.count(savedStacks)
	}
}

func (w *oddSwarm) collect(stack string) (*savedStack, error) {
	view := w.rules.truth()
	c, err := contents.Collect(view, stack, contents.NewSurvey(view, stack))
	if err != nil {
		return nil, err
	}
	c.ID = fmt.Sprintf("%08x", w.rng.Uint32())
	c.Time = time.Now()
	saved := &savedStack{data: map[string]*write{}}
	w.site.locked(func() {
		for _, source := range c.Sources {
			for _, name := range source.Home.Volumes {
				saved.data[name] = w.site.copyOn(source.Node.ID, name).data
				if !w.site.isHome(source.Node.ID, name) {
					w.rules.violation("the snapshot takes %s from %s, which is not its home", name, source.Node)
				}
			}
		}
	})
	saved.manifest, err = json.Marshal(c.Manifest)
	return saved, err
}

// manifestsOf reads the last snapshots of some stacks. It saves those that have none.
func (w *oddSwarm) manifestsOf(stacks ...*oddStack) (all []*catalog.Manifest) {
	for _, s := range stacks {
		if s.saved == nil {
			w.saveStack(s)
		}
		m := new(catalog.Manifest)
		if s.saved == nil || json.Unmarshal(s.saved.manifest, m) != nil {
			w.rules.violation("the snapshot of %s cannot be read", s.name)
			return nil
		}
		all = append(all, m)
	}
	return all
}

func (w *oddSwarm) restoreSnapshot(s *oddStack) {
	manifests := w.manifestsOf(s.withNeighbor()...)
	for _, plan := range contents.Restore(w.rules.truth(), manifests, "", nil, w.previews()) {
		w.commands++
		if err := w.carryOut(plan, fmt.Sprint("restore-", w.commands)); err != nil {
			w.rules.violation("%v cannot be restored: %v", plan.Stacks, err)
			return
		}
		w.count(restoredStacks)
	}
}

// testSnapshot checks that the test of a snapshot passes, unless one of the saved services is never ready.
func (w *oddSwarm) testSnapshot(s *oddStack) {
	manifests := w.manifestsOf(s)
	if manifests == nil {
		return
	}
	isUnhealthy := func(s *swarmv1.Service) bool { return imageOf(s.GetSpec().GetTask()) == deaf+":1" }
	mayFail := slices.ContainsFunc(manifests[0].Objects.GetServices(), isUnhealthy)
	w.tests++
	name := fmt.Sprintf("%s%06x", skeplabel.TestPrefix, w.tests)
	defer w.removeTest(name)
	if err := w.carryOut(contents.Restore(w.rules.truth(), manifests, name, nil, w.previews())[0], name); err != nil {
		w.rules.violation("the test of %s cannot begin: %v", s.name, err)
		return
	}
	w.compareReaders()
	judge := &contents.Judge{Stack: s.name, Test: name, Began: time.Now()}
	var verdict contents.Verdict
	// The judge takes ten minutes to give up on a service that is never ready.
	for !verdict.IsDone && time.Since(judge.Began) < 2*time.Minute {
		time.Sleep(time.Second)
		verdict = judge.Observe(w.rules.truth(), time.Now())
	}
	switch {
	case verdict.IsDone && verdict.Err == nil:
		w.count(passedTests)
	case !mayFail:
		w.rules.violation("the test of the sound stack %s does not pass: %+v", s.name, verdict)
	}
}

// carryOut creates the networks of a plan, stages its data, and has the leader restore it.
func (w *oddSwarm) carryOut(plan *contents.Plan, id string) error {
	w.transcript.logf("user: restore %v: %q", plan.Stacks, plan.Lines)
	if plan.Err != nil {
		return plan.Err
	}
	leader, _ := w.log.leading()
	ctx := context.Background()
	for _, n := range plan.Networks {
		if _, err := leader.control.CreateNetwork(ctx, &swarmv1.CreateNetworkRequest{Spec: n.GetSpec()}); err != nil {
			return err
		}
	}
	h := plan.Handover()
	h.ID = id
	h.Command = skeplabel.HeldByRestore + id
	client := handover.Client{Node: localManager{manager: leader}, Engines: leader.engines}
	_, err := client.Run(ctx, h, func() error {
		for _, l := range plan.Loads {
			w.stageSaved(id, l)
		}
		return nil
	})
	return err
}

// stageSaved brings the saved data of a load to its node.
func (w *oddSwarm) stageSaved(attempt string, l *contents.Load) {
	saved := w.stacks[slices.IndexFunc(w.stacks, func(s *oddStack) bool { return s.name == l.SavedStack })].saved
	w.storage.stage(attempt, l.Load)
	w.site.locked(func() {
		for i, name := range l.Names {
			w.site.disks[l.Node.ID].imports[attempt].data[name].previous = saved.data[l.SavedNames[i]]
		}
	})
}

// removeTest removes the services of a test, and then its volumes.
func (w *oddSwarm) removeTest(name string) {
	for _, s := range records.ServicesOf(w.rules.truth(), name) {
		w.remove(s)
	}
	w.await(w.leftovers)
	request := &skepv1.VolumeRemovedRequest{Everywhere: true}
	for _, n := range w.nodes {
		request.NodeIds = append(request.NodeIds, n.id)
	}
	for r := range records.All(w.rules.truth()) {
		if skeplabel.TestOf(r.Name) != name {
			continue
		}
		w.site.deleteEverywhere(r.Name)
		request.Volume = r.Name
		err := w.request("remove "+r.Name, func(ctx context.Context, m *manager) error {
			_, err := volumeapi.New(m.checker(), nil).Removed(ctx, request)
			return err
		})
		if err != nil {
			w.rules.violation("the test %s cannot be removed: %v", name, err)
		}
	}
}

// deleteEverywhere deletes all copies of a volume, and what the invariants expect of it.
func (s *site) deleteEverywhere(volume string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.acknowledged, volume)
	s.home(volume).release()
	s.home(volume).disturbed = true
	for node, d := range s.disks {
		delete(d.volumes, volume)
		s.announce(node)
	}
}

// localManager is a handover.Node that leads. It is its own client, for the one method that a handover calls.
type localManager struct {
	skepv1.VolumesClient

	manager *manager
}

func (l localManager) CurrentView(context.Context) (*store.View, error) {
	return l.manager.store.View(), nil
}

func (l localManager) Volumes(context.Context) (skepv1.VolumesClient, error) { return l, nil }

func (l localManager) HandOver(ctx context.Context, r *skepv1.HandOverRequest, _ ...grpc.CallOption) (*skepv1.HandOverResponse, error) {
	return volumeapi.New(l.manager.checker(), nil).HandOver(ctx, r)
}

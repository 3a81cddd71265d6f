package simulation

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/loops/precheck"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/manager/volumes/volumeapi"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/testing/longtest"
	"github.com/skep/skep/internal/testing/repeatable"
)

var stackLives = flag.Uint64("stack-lives", 0, "live this many lives with stacks, from the seed -first on")

// dataStacks are the stacks of these lives. The name of each volume and directory contains that of its stack.
var dataStacks = []string{"blog", "wiki"}

func TestStacks_keepTheirDataTogether(t *testing.T) {
	if testing.Short() || *replay != 0 || *newLives != 0 {
		t.Skip("left out with -short, -seed and -lives")
	}
	first := cmp.Or(*firstSeed, longtest.Seed())
	count := uint64(8)
	if longtest.Enabled() {
		count = 1000
	}
	counts := map[string]int{}
	for i := range cmp.Or(*stackLives, count) {
		result := simulateStacks(t, first+i)
		for what, n := range result.counts {
			counts[what] += n
		}
		if len(result.breaches) > 0 {
			path := filepath.Join(os.TempDir(), fmt.Sprintf("skep-simulation-stacks-%d.txt", first+i))
			if err := os.WriteFile(path, []byte(result.transcript), 0o600); err != nil {
				t.Fatal(err)
			}
			t.Errorf("-first %d -stack-lives 1: %s\nthe transcript is in %s", first+i, result.breaches[0], path)
		}
	}
	for _, what := range []string{"moves finished", "automatic moves finished", failedOver, failedOverAnonymous, imported, restored, resumed} {
		if t.Logf("%7d %s", counts[what], what); counts[what] == 0 && *stackLives == 0 {
			t.Errorf("there were no %s", what)
		}
	}
}

func simulateStacks(t *testing.T, seed uint64) (result outcome) {
	defer repeatable.Start(t, seed)()
	synctest.Test(t, func(t *testing.T) {
		w := newSimulatedSwarm(seed, t.TempDir)
		w.until(time.Minute, w.unfinished)
		w.deployData(3)
		for range 14 {
			w.storage.writeAgain()
			pick(w, w.moveVolume, w.disturbMove, w.drainForAWhile, w.loseHome, w.loseHome, w.elect, w.endTask,
				w.importStack, w.restoreStack, w.restoreStack, func() { w.deployData(1) })()
			w.storage.checkConnections()
			w.storage.writeAgain()
			time.Sleep(w.upTo(10 * time.Second))
			pick(w, w.repair, w.repair, func() {})()
			w.storage.checkConnections()
		}
		w.stopFaults()
		w.await(w.unfinished)
		w.await(lacksOneStandby)
		w.stop()
		result = outcome{breaches: w.rules.breaches, counts: w.storage.counts, transcript: w.transcript.String()}
	})
	return result
}

func (w *simulatedSwarm) await(unfinished func(*store.View) string) {
	if why := w.until(5*time.Minute, unfinished); why != "" {
		w.rules.violation("the swarm does not become what it should be: %s", why)
	}
}

// deployData gives each stack some more services with data, while all nodes are up.
func (w *simulatedSwarm) deployData(services int) {
	w.repair()
	w.storage.checkConnections()
	w.await(w.unfinished)
	for _, stack := range dataStacks {
		for range services {
			w.create(w.dataService(stack))
		}
	}
	pick(w, w.elect, func() {})()
	w.await(w.unfinished)
}

// dataService returns a service with a volume, a directory or an anonymous volume. It may also read what others do.
func (w *simulatedSwarm) dataService(stack string) *swarmv1.ServiceSpec {
	name := stack + "_" + serviceName(w.services)
	w.services++
	labels := map[string]string{swarmv1.LabelStack: stack, skeplabel.Standby: "10s", skeplabel.Compose: "true"}
	directory := func(path string, readOnly bool) *swarmv1.Mount {
		skeplabel.DataPaths.Add(labels, path)
		options := &swarmv1.Mount_BindOptions{Createmountpoint: true}
		return &swarmv1.Mount{Type: swarmv1.Mount_BIND, Source: path, Target: path, Readonly: readOnly, BindOptions: options}
	}
	mounts := []*swarmv1.Mount{{Type: swarmv1.Mount_VOLUME, Source: pick(w, name, ""), Target: "/data"}}
	if w.rng.IntN(3) == 0 {
		mounts[0] = directory("/srv/"+name, false)
	}
	if w.rng.IntN(4) == 0 {
		mounts = append(mounts, directory("/srv/"+stack, true))
	}
	container := &swarmv1.ContainerSpec{Image: lasting + ":1", Mounts: mounts}
	return &swarmv1.ServiceSpec{
		Annotations: &swarmv1.Annotations{Name: name, Labels: labels},
		Task:        &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: container}},
		Mode:        &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: 1}},
	}
}

// Status reports the anonymous volumes of a task, as the real executor does.
func (e *engine) Status(ctx context.Context, t *swarmv1.Task) (*swarmv1.ContainerStatus, *swarmv1.PortStatus, error) {
	container, ports, err := e.Executor.Status(ctx, t)
	for _, m := range mountsOf(t) {
		if m.target != "" && container != nil && e.containers()[t.GetId()] != nil {
			container = swarmv1.Shallow(container)
			container.AnonymousVolumes = map[string]string{m.target: m.volume}
		}
	}
	return container, ports, err
}

func (w *simulatedSwarm) drainForAWhile() {
	if n := w.holder(w.record(w.canMove)); n != nil {
		w.updateNode(n.id, swarmv1.NodeSpec_DRAIN, "")
		time.Sleep(w.upTo(30 * time.Second))
		w.updateNode(n.id, swarmv1.NodeSpec_ACTIVE, "")
	}
}

// loseHome takes a home away. If each volume there has a standby, the user asks for the failover of one of them.
func (w *simulatedSwarm) loseHome() {
	r := w.record(w.canMove)
	if w.holder(r) == nil {
		return
	}
	pick(w, w.cutPower, w.isolate)(w.holder(r))
	time.Sleep(25 * time.Second)
	w.storage.writeAgain()
	view := w.log.committedStore.View()
	for other := range records.All(view) {
		if other.Node.ID == r.Node.ID && records.StandbyOf(view, other.Name) == nil {
			return
		}
	}
	_ = w.request("fail over "+r.Name, func(ctx context.Context, m *manager) error {
		_, err := volumeapi.New(precheck.Checker{Store: m.store, Engines: m.engines}, nil).FailOver(ctx, &skepv1.FailOverRequest{Volume: r.Name})
		return err
	})
}

// writeAgain lets each running container write once more.
func (s *storage) writeAgain() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for node, d := range s.disks {
		for _, t := range d.engine.runs() {
			for _, m := range mountsOf(t) {
				if m.writes && s.assignments[t.GetId()].started {
					s.onWrite(node, t, m.volume, s.appendTo(node, m.volume, taskName(t)))
				}
			}
		}
	}
}

// placedOf returns the records of a stack's volumes that have a home.
func placedOf(view *store.View, stack string) []*localvolume.Record {
	return slices.DeleteFunc(slices.Collect(records.All(view)), func(r *localvolume.Record) bool {
		return r.Node.ID == "" || !strings.Contains(r.Name, stack)
	})
}

// checkStacks checks after a transaction that each stack has one home.
func (s *storage) checkStacks(view *store.View) {
	for _, stack := range dataStacks {
		all := placedOf(view, stack)
		for _, r := range all {
			if r.Node.ID != all[0].Node.ID {
				s.rules.violation("two homes: %s is on %s, and %s on %s", r.Name, r.Node, all[0].Name, all[0].Node)
				return
			}
		}
	}
}

// lacksOneStandby returns "" if each stack has one recent standby with all of its data, and there is no other standby.
func lacksOneStandby(view *store.View) string {
	for _, stack := range dataStacks {
		all := placedOf(view, stack)
		for _, r := range all {
			s := records.StandbyOf(view, r.Name)
			if s == nil || len(s.Tokens) != len(all) || s.Node.ID == r.Node.ID || time.Since(s.Time) > time.Minute {
				return fmt.Sprintf("the standby of %s is %+v", r.Name, s)
			}
		}
	}
	if n := len(records.Standbys(view)); n > len(dataStacks) {
		return fmt.Sprintf("there are %d standbys", n)
	}
	return ""
}

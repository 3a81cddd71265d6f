package allocator

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/testing/longtest"
)

// randomSwarm is a store with random changes, and an allocator whose loop the test runs step by step.
type randomSwarm struct {
	store *store.Store
	alloc *Allocator
	watch *store.Watch
	todo  *workQueue
	clock time.Time
	ids   int
	// Tasks whose transaction was lost after Attach.
	lost map[string]bool
}

// No resource is allocated twice, whatever happens in whichever order, and none leaks.
func TestAllocator_hasNoDuplicatesAndNoLeaks(t *testing.T) {
	longtest.Check(t, func(r *rapid.T) {
		w := &randomSwarm{store: storetest.New(t), clock: time.Unix(1e9, 0), lost: map[string]bool{}}
		w.lead(r)
		w.change(r, func(tx *store.Tx) error {
			return tx.Create(&swarmv1.Network{Id: "ingress", Spec: &swarmv1.NetworkSpec{
				Annotations: &swarmv1.Annotations{Name: "ingress"}, Ingress: true,
				Ipam: &swarmv1.IPAMOptions{Configs: []*swarmv1.IPAMConfig{{Subnet: "10.0.0.0/27"}}},
			}})
		})
		w.change(r, func(tx *store.Tx) error { return tx.Create(&swarmv1.Cluster{Id: "cluster"}) })
		r.Repeat(map[string]func(*rapid.T){
			"create a network": w.createNetwork,
			"remove a network": w.removeNetwork,
			"create a service": w.createService,
			"update a service": w.updateService,
			"remove a service": w.removeService,
			"add a node":       w.addNode,
			"remove a node":    w.removeNode,
			"add an engine":    w.addEngine,
			"move tasks":       w.moveTasks,
			"end engines":      w.removeEngines,
			"run tasks":        w.runTask,
			"run more tasks":   w.runTask,
			"end a task":       w.endTask,
			"work":             w.work,
			"pass time":        w.pass,
			"change leaders":   w.lead,
			"":                 func(r *rapid.T) { w.check(r) },
		})
		w.workAndCompare(r)
	})
}

func (w *randomSwarm) id(kind string) string {
	w.ids++
	return fmt.Sprintf("%s%d", kind, w.ids)
}

func (w *randomSwarm) change(r *rapid.T, f func(tx *store.Tx) error) {
	r.Helper()
	if err := w.store.Update(context.Background(), f); err != nil {
		r.Fatal(err)
	}
}

func one[T any](r *rapid.T, all []T) (T, bool) {
	var none T
	if len(all) == 0 {
		return none, false
	}
	return all[rapid.IntRange(0, len(all)-1).Draw(r, "which")], true
}

func (w *randomSwarm) lead(r *rapid.T) {
	w.alloc = New(Config{Store: w.store})
	w.alloc.now = func() time.Time { return w.clock }
	_, w.watch = w.store.Watch()
	todo, err := w.alloc.begin(context.Background())
	if err != nil {
		r.Fatal(err)
	}
	w.todo = todo
	clear(w.lost)
}

func (w *randomSwarm) work(r *rapid.T) {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if err := w.alloc.follow(ctx, w.watch, w.todo); !errors.Is(err, context.Canceled) {
		r.Fatal(err)
	}
	w.todo.addIdle(w.alloc.allocations, w.clock)
	if err := w.alloc.work(context.Background(), w.todo); err != nil {
		r.Fatal(err)
	}
}

func (w *randomSwarm) pass(r *rapid.T) { w.clock = w.clock.Add(idleTimeout / 2) }

// workAndCompare completes all pending work, and compares the allocations with those that a new leader loads.
func (w *randomSwarm) workAndCompare(r *rapid.T) {
	w.change(r, func(tx *store.Tx) error {
		for id := range w.lost {
			if t := tx.Tasks.Get(id); t != nil {
				if err := tx.Delete(t); err != nil {
					return err
				}
			}
		}
		return nil
	})
	for range 3 {
		w.work(r)
		w.clock = w.clock.Add(idleTimeout)
	}
	w.work(r)
	w.change(r, func(tx *store.Tx) error {
		w.alloc.allocationsFor(tx) // they may have to be loaded again
		return nil
	})
	fresh, err := load(w.store.View(), w.clock)
	if err != nil {
		r.Fatal(err)
	}
	if has, want := dump(w.alloc.allocations), dump(fresh); has != want {
		r.Fatalf("the allocations are\n%s\nbut a new leader reads from the store\n%s", has, want)
	}
}

func dump(al *allocations) string {
	var out strings.Builder
	fmt.Fprintln(&out, "subnets", al.space.Allocated())
	for _, id := range slices.Sorted(maps.Keys(al.networks)) {
		n := al.networks[id]
		fmt.Fprint(&out, id, " ", n.vnis, ":")
		for _, p := range slices.Concat(n.v4, n.v6, n.skep) {
			for a, i := p.Subnet().Addr(), 0; p.Subnet().Contains(a) && i < 300; a, i = a.Next(), i+1 {
				if p.InUse(a) {
					fmt.Fprint(&out, " ", a)
				}
			}
		}
		fmt.Fprintln(&out, " virtual", n.virtual)
	}
	for _, protocol := range []swarmv1.PortConfig_Protocol{0, 1, 2} {
		for p := range uint64(1 << 16) {
			if al.ports[protocol].InUse(p) {
				fmt.Fprintln(&out, "port", protocol, p)
			}
		}
	}
	fmt.Fprintln(&out, "tasks", slices.Sorted(maps.Keys(al.leases)))
	for _, id := range slices.Sorted(maps.Keys(al.nodes)) {
		for _, in := range slices.Sorted(maps.Keys(al.nodes[id])) {
			s := al.nodes[id][in]
			fmt.Fprintln(&out, "node", id, s.String(), s.tasks)
		}
	}
	return out.String()
}

func (w *randomSwarm) createNetwork(r *rapid.T) {
	n := &swarmv1.Network{Id: w.id("net"), Spec: &swarmv1.NetworkSpec{Annotations: &swarmv1.Annotations{}, Ipam: &swarmv1.IPAMOptions{}}}
	n.Spec.Annotations.Name = n.Id
	if subnet := rapid.SampledFrom([]string{"", "10.0.1.0/24", "10.0.0.64/29", "10.0.2.0/29", "fd00::/64"}).Draw(r, "subnet"); subnet != "" {
		n.Spec.Ipam.Configs = []*swarmv1.IPAMConfig{{Subnet: subnet}}
	}
	w.change(r, func(tx *store.Tx) error { return tx.Create(n) })
}

func (w *randomSwarm) removeNetwork(r *rapid.T) {
	w.change(r, func(tx *store.Tx) error {
		n, ok := one(r, slices.Collect(tx.Networks.All()))
		if !ok {
			return nil
		}
		for range tx.Services.ByNetwork(n.GetId()) {
			return nil
		}
		for t := range tx.Tasks.ByNetwork(n.GetId()) {
			if !tasks.Ended(t) {
				return nil
			}
		}
		if n.GetSpec().GetIngress() {
			return nil
		}
		return tx.Delete(n)
	})
}

func (w *randomSwarm) serviceSpec(r *rapid.T, view *store.View, name string) *swarmv1.ServiceSpec {
	spec := &swarmv1.ServiceSpec{Annotations: &swarmv1.Annotations{Name: name}, Task: &swarmv1.TaskSpec{}, Endpoint: &swarmv1.EndpointSpec{}}
	for n := range view.Networks.All() {
		if !n.GetSpec().GetIngress() && rapid.Bool().Draw(r, "on "+n.GetId()) {
			spec.Task.Networks = append(spec.Task.Networks, &swarmv1.NetworkAttachmentConfig{Target: n.GetId()})
		}
	}
	for i, published := range rapid.SliceOfNDistinct(rapid.SampledFrom([]uint32{0, 80, 81, 30000, 30001}), 0, 3, rapid.ID).Draw(r, "ports") {
		spec.Endpoint.Ports = append(spec.Endpoint.Ports, &swarmv1.PortConfig{TargetPort: uint32(i), PublishedPort: published})
	}
	return spec
}

func (w *randomSwarm) createService(r *rapid.T) {
	id := w.id("service")
	w.change(r, func(tx *store.Tx) error {
		return tx.Create(&swarmv1.Service{Id: id, Spec: w.serviceSpec(r, tx.View, id)})
	})
}

func (w *randomSwarm) updateService(r *rapid.T) {
	w.change(r, func(tx *store.Tx) error {
		s, ok := one(r, slices.Collect(tx.Services.All()))
		if !ok {
			return nil
		}
		s = store.Copy(s)
		s.Spec = w.serviceSpec(r, tx.View, s.GetId())
		return tx.Update(s)
	})
}

func (w *randomSwarm) removeService(r *rapid.T) {
	w.change(r, func(tx *store.Tx) error {
		s, ok := one(r, slices.Collect(tx.Services.All()))
		if !ok {
			return nil
		}
		return tx.Delete(s)
	})
}

func (w *randomSwarm) addNode(r *rapid.T) {
	w.change(r, func(tx *store.Tx) error { return tx.Create(&swarmv1.Node{Id: w.id("node")}) })
}

func (w *randomSwarm) addEngine(r *rapid.T) {
	engine := &swarmv1.EngineDescription{Plugins: []*swarmv1.PluginDescription{{Type: "Network", Name: "overlay"}}}
	w.change(r, func(tx *store.Tx) error {
		return tx.Create(&swarmv1.Node{Id: w.id("engine"), Description: &swarmv1.NodeDescription{Engine: engine}})
	})
}

func (w *randomSwarm) removeEngines(r *rapid.T) {
	w.change(r, func(tx *store.Tx) error {
		for _, n := range slices.Collect(tx.Nodes.All()) {
			if extension.Stock(n) {
				if err := removeWithTasks(tx, n); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

func removeWithTasks(tx *store.Tx, n *swarmv1.Node) error {
	for _, t := range slices.Collect(tx.Tasks.ByNode(n.GetId())) {
		if err := tx.Delete(t); err != nil {
			return err
		}
	}
	return tx.Delete(n)
}

// moveTasks begins or ends to move tasks from engines to skep.
func (w *randomSwarm) moveTasks(r *rapid.T) {
	value := rapid.SampledFrom([]string{"", skeplabel.TakeoverTasks}).Draw(r, "label")
	w.change(r, func(tx *store.Tx) error {
		c := store.Copy(tx.Clusters.Get("cluster"))
		c.Spec = &swarmv1.ClusterSpec{Annotations: &swarmv1.Annotations{Labels: map[string]string{skeplabel.Takeover: value}}}
		return tx.Update(c)
	})
}

// mayRun reports whether a node can be in the networks of a service, as the scheduler does.
func mayRun(view *store.View, s *swarmv1.Service, on *swarmv1.Node) bool {
	for _, a := range attachments(s.GetSpec().GetTask(), s) {
		if n := view.Networks.Get(a.GetTarget()); allocated(n) && (extension.CarrierOf(n) == extension.CarrierEngines) != extension.Stock(on) {
			return false
		}
	}
	return true
}

func (w *randomSwarm) removeNode(r *rapid.T) {
	w.change(r, func(tx *store.Tx) error {
		n, ok := one(r, slices.Collect(tx.Nodes.All()))
		if !ok {
			return nil
		}
		return removeWithTasks(tx, n)
	})
}

var errLost = errors.New("the transaction is lost")

// runTask attaches tasks of a service, like the scheduler.
func (w *randomSwarm) runTask(r *rapid.T) {
	lost := rapid.IntRange(0, 5).Draw(r, "lost") == 0
	var given []string
	err := w.store.Update(context.Background(), func(tx *store.Tx) error {
		s, ok := one(r, slices.Collect(tx.Services.All()))
		n, there := one(r, slices.Collect(tx.Nodes.All()))
		if !ok || !there || !mayRun(tx.View, s, n) {
			return nil
		}
		for range rapid.IntRange(1, 4).Draw(r, "tasks") {
			t := tasks.New(nil, s, 1, n.GetId(), w.clock)
			t.Id = w.id("task")
			t.Status = &swarmv1.TaskStatus{State: swarmv1.TaskState_ASSIGNED}
			if err := w.alloc.Attach(tx, t); err != nil {
				if t.Networks != nil {
					r.Fatalf("a failed Attach (%v) left the addresses %v in the task", err, t.Networks)
				}
				continue
			}
			if err := tx.Create(t); err != nil {
				return err
			}
			given = append(given, t.Id)
		}
		if lost {
			return errLost
		}
		return nil
	})
	if lost {
		if !errors.Is(err, errLost) && err != nil {
			r.Fatal(err)
		}
		// The tasks existed before, and still do.
		w.change(r, func(tx *store.Tx) error {
			for _, id := range given {
				w.lost[id] = true
				if err := tx.Create(&swarmv1.Task{Id: id}); err != nil {
					return err
				}
			}
			return nil
		})
	} else if err != nil {
		r.Fatal(err)
	}
}

func (w *randomSwarm) endTask(r *rapid.T) {
	w.change(r, func(tx *store.Tx) error {
		t, ok := one(r, slices.Collect(tx.Tasks.All()))
		if !ok {
			return nil
		}
		if rapid.Bool().Draw(r, "delete") {
			return tx.Delete(t)
		}
		t = store.Copy(t)
		t.Status = &swarmv1.TaskStatus{State: swarmv1.TaskState_FAILED}
		return tx.Update(t)
	})
}

// check verifies in the store that every resource has one owner.
func (w *randomSwarm) check(r *rapid.T) {
	view := w.store.View()
	has := map[string]string{}
	give := func(what, who string) {
		if other, taken := has[what]; taken && other != who {
			r.Fatalf("%s and %[3]s both have %[2]s", who, what, other)
		}
		has[what] = who
	}
	var subnets []netip.Prefix
	for n := range view.Networks.All() {
		configs := n.GetIpam().GetConfigs()
		if subnet := extension.SkepSubnet(n); subnet != "" {
			configs = append(slices.Clone(configs), &swarmv1.IPAMConfig{Subnet: subnet, Gateway: netip.MustParsePrefix(subnet).Addr().Next().String()})
		}
		for _, c := range configs {
			p := netip.MustParsePrefix(c.GetSubnet())
			if slices.ContainsFunc(subnets, p.Overlaps) {
				r.Fatalf("subnet %s overlaps another of %v", p, subnets)
			}
			subnets = append(subnets, p)
			give(n.GetId()+" "+c.GetGateway(), "the gateway")
		}
		if vni := n.GetDriverState().GetOptions()[swarmv1.OptionVNIs]; vni != "" {
			give("VXLAN "+vni, n.GetId())
		}
	}
	attached := func(who string, all []*swarmv1.NetworkAttachment) {
		for _, a := range all {
			for _, address := range a.GetAddresses() {
				give(a.GetNetwork().GetId()+" "+netip.MustParsePrefix(address).Addr().String(), who)
			}
		}
	}
	virtual := func(id string, e *swarmv1.Endpoint) {
		for _, v := range e.GetVirtualIps() {
			give(v.GetNetworkId()+" "+netip.MustParsePrefix(v.GetAddr()).Addr().String(), "service "+id)
		}
	}
	for s := range view.Services.All() {
		virtual(s.GetId(), s.GetEndpoint())
		for _, p := range s.GetEndpoint().GetPorts() {
			give(fmt.Sprint("port ", p.GetPublishedPort()), s.GetId())
		}
	}
	for n := range view.Nodes.All() {
		attached(n.GetId(), n.GetAttachments())
	}
	for t := range view.Tasks.All() {
		if !tasks.Ended(t) {
			attached(t.GetId(), t.GetNetworks())
			virtual(t.GetServiceId(), t.GetEndpoint())
		}
	}
}

package contents_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/scheduler"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/replacement"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/ops/snapshots/catalog"
	"github.com/skep/skep/internal/swarm/ops/snapshots/contents"
	"github.com/skep/skep/internal/testing/longtest"
)

// drawnStack is the stack shop, with random services that run on the homes of their data.
type drawnStack struct {
	swarm
	rng *rand.Rand
	// written has the data that the services write to. readOnlyDisks has the part of it that no node could replace.
	written, readOnlyDisks []string
	memory                 int64 // of each node
}

func pick[T any](rng *rand.Rand, from ...T) T { return from[rng.IntN(len(from))] }

// newMachines returns an empty swarm of nodes that have the memory of the stack's nodes.
func (d *drawnStack) newMachines(names ...string) swarm {
	s := empty(d.t, names...)
	s.change(func(tx *store.Tx) error {
		for _, name := range names {
			n := proto.CloneOf(tx.Nodes.Get(name))
			n.Description.Resources = &swarmv1.Resources{MemoryBytes: d.memory}
			if err := tx.Update(n); err != nil {
				return err
			}
		}
		return nil
	})
	return s
}

func drawStack(t *testing.T, seed uint64) *drawnStack {
	d := &drawnStack{swarm: swarm{t: t}, rng: rand.New(rand.NewPCG(seed, 0)), memory: 3 << 30}
	d.swarm = d.newMachines("n1", "n2", "n3")
	for i := range 1 + d.rng.IntN(3) {
		d.addService(fmt.Sprint("shop_s", i), pick(d.rng, "n1", "n1", "n2"))
	}
	return d
}

// drawMount returns the text of a mount of a service, and the name of its data.
func (d *drawnStack) drawMount(service string, index int) (text, name string) {
	name = fmt.Sprint(service, "_v", index)
	withOptions := func(options ...string) string {
		var driver string
		for pair := range slices.Chunk(options, 2) {
			driver += fmt.Sprintf("options {key: %q value: %q} ", pair[0], pair[1])
		}
		return volume(name, `driver_config {name: "local" `+driver+"}")
	}
	switch d.rng.IntN(12) {
	case 0, 1:
		text = bind("/srv/" + name)
		name = "/srv/" + name
	case 2, 3:
		text = withOptions("type", "none", "o", "bind", "device", "/mnt/"+name)
	case 4:
		text = pick(d.rng, withOptions("type", "ext4", "device", "/dev/sdb1"), withOptions("type", "nfs", "device", ":/x"), withOptions("o", "size=1g"))
	case 5:
		text = volume(name+"-{{.Task.Slot}}", "")
		name += "-1"
	case 6:
		text = volume(name+"-{{.Service.ID}}", "")
		name += "-" + service
	default:
		text = volume(name, "")
	}
	return strings.Replace(text, `"/data"`, fmt.Sprintf(`"/data%d"`, index), 1), name
}

func (d *drawnStack) addService(name, home string) {
	hasHomes := d.rng.IntN(3) > 0
	var labels, mounts string
	if hasHomes {
		labels = `labels {key: "skep.volume-policy" value: "wait"}`
	}
	for i := range 1 + d.rng.IntN(2) {
		text, data := d.drawMount(name, i)
		mounts += text
		d.written = append(d.written, data)
		if hasHomes || !localvolume.IsDirectory(data) {
			d.place(data, home, name)
		}
		if d.rng.IntN(15) == 0 {
			d.readOnlyDisks = append(d.readOnlyDisks, data)
		}
	}
	// These close the container's spec, and begin another field of the task's.
	mounts += pick(d.rng, "", "} resources {reservations {memory_bytes: 1073741824}", `} placement {constraints: "node.hostname==`+home+`"`)
	d.run(name, labels, oneReplica, mounts, home)
}

// save returns the snapshot of the stack, with the answers of its nodes.
func (d *drawnStack) save() *contents.Collection {
	c := d.mustCollect()
	for _, home := range c.Homes {
		for _, name := range home.Volumes {
			var usage localvolume.Usage
			if slices.Contains(d.readOnlyDisks, name) {
				usage.CannotReceive = "it is mounted read-only"
			}
			c.CheckReplaceable(name, usage)
		}
	}
	return c
}

// checkRestores checks that a swarm would get all data back, on nodes that can run its services.
func (d *drawnStack) checkRestores(on swarm, m *catalog.Manifest) {
	d.t.Helper()
	p := on.plan(m, "")
	h := p.Handover()
	h.ID = "restore"
	if _, err := replacement.PlanHandover(on.View(), h); err != nil {
		d.t.Fatalf("the leader refuses it: %v", err)
	}
	equal(d.t, h.Names(), slices.Sorted(slices.Values(d.written)))
	reserved := map[string]int64{}
	for _, s := range p.Services {
		data := localvolume.MountsOfSlot(s, 1)[0].Name
		load := h.Loads[slices.IndexFunc(h.Loads, func(l localvolume.Load) bool { return slices.Contains(l.Names, data) })]
		reserved[load.Node.ID] += s.GetSpec().GetTask().GetResources().GetReservations().GetMemoryBytes()
		if !records.MeetsConstraints(s.GetSpec().GetTask(), on.View().Nodes.Get(load.Node.ID)) || reserved[load.Node.ID] > d.memory {
			d.t.Errorf("%s cannot run on %s", records.NameOf(s), load.Node)
		}
	}
}

func TestEachSnapshot_restoresInPlaceAndOnEmptyMachines_orHasAFault(t *testing.T) {
	var restored, faulty int
	for seed := range longtest.Seeds(t, 150, 5000) {
		d := drawStack(t, seed)
		if len(d.save().Gaps) > 0 {
			faulty++
			continue
		}
		if len(d.readOnlyDisks) > 0 {
			t.Fatalf("%v cannot be replaced, and the snapshot has no fault", d.readOnlyDisks)
		}
		restored++
		d.checkRestores(d.swarm, d.save().Manifest)
		d.checkRestores(d.newMachines("a", "b"), d.save().Manifest)
	}
	if restored == 0 || faulty == 0 {
		t.Errorf("%d snapshots were restored, and %d had a fault; the test needs both", restored, faulty)
	}
}

func TestRestore_ofSeveralStacks_plansEachAlone(t *testing.T) {
	s := empty(t, "a")
	s.put(&swarmv1.Service{}, `id: "9" spec {annotations {name: "other"} endpoint {ports {target_port: 80 published_port: 80}}}`)
	blog := saved(t, "shop", "blog", `"publishedPort": 80`, `"publishedPort": 81`, "/srv/files", "/srv/posts")
	plans := contents.Restore(s.View(), []*catalog.Manifest{saved(t), blog}, "", nil, scheduler.New(scheduler.Config{}))
	if len(plans) != 2 || plans[0].Err == nil || plans[1].Err != nil {
		t.Errorf("got %+v, want a refusal of shop, and a plan for blog", plans)
	}
}

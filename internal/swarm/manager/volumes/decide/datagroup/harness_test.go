package datagroup_test

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/stackdata"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// swarm is a store with the nodes n1 to n4, of 1 GiB each. No component runs on it.
type swarm struct {
	*testing.T
	store *store.Store
}

func newSwarm(t *testing.T) swarm {
	s := swarm{t, storetest.New(t)}
	can := extension.Capabilities{Skep: true, EngineAPI: "full", MovesVolumes: true, Networks: true}
	for _, id := range []string{"n1", "n2", "n3", "n4"} {
		s.create(&swarmv1.Node{
			Id: id, Spec: &swarmv1.NodeSpec{}, Status: &swarmv1.NodeStatus{State: swarmv1.NodeStatus_READY},
			Description: &swarmv1.NodeDescription{
				Hostname: id, Resources: &swarmv1.Resources{MemoryBytes: 1 << 30},
				Engine: &swarmv1.EngineDescription{Plugins: can.Plugins()},
			},
		})
	}
	return s
}

func (s swarm) do(change func(*store.Tx) error) {
	s.Helper()
	if err := s.store.Update(s.Context(), change); err != nil {
		s.Fatal(err)
	}
}

func (s swarm) create(o store.Object) { s.do(func(tx *store.Tx) error { return tx.Create(o) }) }

func (s swarm) put(r *localvolume.Record) {
	s.do(func(tx *store.Tx) error { return records.Put(tx, r) })
}

func (s swarm) describe(node string, change func(*swarmv1.NodeDescription)) {
	s.do(func(tx *store.Tx) error {
		n := store.Copy(tx.Nodes.Get(node))
		n.Description = proto.CloneOf(n.GetDescription())
		change(n.Description)
		return tx.Update(n)
	})
}

func (s swarm) data() *stackdata.Data { return stackdata.Read(s.store.View()) }

// service returns the service that a text describes. Its name is STACK_NAME, or has no stack. The further words are
// constraints, labels, replicas=N, "large" for a reservation of 1 GiB, or sources of mounts, which may end in ":ro".
// Paths are data paths.
func service(text string) *swarmv1.Service {
	fields := strings.Fields(text)
	container := &swarmv1.ContainerSpec{}
	mode := &swarmv1.ReplicatedService{Replicas: 1}
	labels := map[string]string{}
	if stack, _, hasStack := strings.Cut(fields[0], "_"); hasStack {
		labels[swarmv1.LabelStack] = stack
	}
	task := &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: container}}
	for _, word := range fields[1:] {
		switch key, value, isLabel := strings.Cut(word, "="); {
		case strings.HasPrefix(word, "node."):
			task.Placement = &swarmv1.Placement{Constraints: []string{word}}
		case key == "replicas":
			mode.Replicas = uint64(value[0] - '0')
		case isLabel:
			labels[key] = value
		case word == "large":
			task.Resources = &swarmv1.ResourceRequirements{Reservations: &swarmv1.Resources{MemoryBytes: 1 << 30}}
		default:
			m := &swarmv1.Mount{Type: swarmv1.Mount_VOLUME, Target: "/" + word}
			m.Source, m.Readonly = strings.CutSuffix(word, ":ro")
			if localvolume.IsDirectory(m.Source) {
				m.Type = swarmv1.Mount_BIND
				skeplabel.DataPaths.Add(labels, m.Source)
			}
			container.Mounts = append(container.Mounts, m)
		}
	}
	return &swarmv1.Service{Id: fields[0], Spec: &swarmv1.ServiceSpec{
		Annotations: &swarmv1.Annotations{Name: fields[0], Labels: labels}, Task: task,
		Mode: &swarmv1.ServiceSpec_Replicated{Replicated: mode},
	}}
}

// run creates services with running tasks on n1. Data without a record gets its home there, and its first writer as the owner.
func (s swarm) run(texts ...string) {
	for _, text := range texts {
		created := service(text)
		s.start(created)
		for _, m := range localvolume.MountsOfSlots(created) {
			r := cmp.Or(records.Get(s.store.View(), m.Name), placed(m.Name, "n1"))
			if m.Writes && r.Owner == "" {
				r.SetOwner(created, "")
			}
			s.put(r)
		}
	}
}

func (s swarm) start(created *swarmv1.Service) {
	s.create(store.Copy(created))
	for slot := range created.GetSpec().GetReplicated().GetReplicas() {
		t := tasks.New(nil, created, slot+1, "n1", time.Now())
		t.Status = &swarmv1.TaskStatus{State: swarmv1.TaskState_RUNNING}
		s.create(t)
	}
}

func placed(name, node string) *localvolume.Record {
	home := localvolume.Node{ID: node, Hostname: node}
	return &localvolume.Record{Name: name, State: localvolume.Placed, Node: home, Created: true, Token: "token of " + name}
}

// names returns the sorted names of some records, with spaces between them.
func names(all []*localvolume.Record) string {
	return strings.Join(slices.Sorted(slices.Values(records.NamesOf(all))), " ")
}

package store_test

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
)

// entryOfReplicas returns the data of an entry with a node, and with tasks of two services in turn. Each level has an
// unknown field.
func entryOfReplicas(t testing.TB, replicas int) []byte {
	t.Helper()
	unknown := []byte{0xf8, 0x3f, 1}
	r := &swarmv1.InternalRaftRequest{Id: 7}
	for i := range replicas {
		name := &swarmv1.Annotations{Name: fmt.Sprint("web", i%2), Labels: map[string]string{"stack": "shop"}}
		container := &swarmv1.ContainerSpec{Image: name.GetName(), Env: []string{"A=1", "B=2"}}
		attachment := &swarmv1.NetworkAttachment{
			Network:   &swarmv1.Network{Id: "front", Spec: &swarmv1.NetworkSpec{Annotations: name}},
			Addresses: []string{fmt.Sprint("10.0.0.", i)},
		}
		task := &swarmv1.Task{
			Id: fmt.Sprint(i), Slot: uint64(i), ServiceAnnotations: name, Status: reportedStatus(i),
			Spec:     &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: container}},
			Networks: []*swarmv1.NetworkAttachment{attachment, {}}, Endpoint: &swarmv1.Endpoint{},
		}
		action := &swarmv1.StoreAction{Action: 1, Target: &swarmv1.StoreAction_Task{Task: task}}
		for _, m := range []proto.Message{r, action, task, attachment, container} {
			m.ProtoReflect().SetUnknown(unknown)
		}
		r.Action = append(r.Action, action)
	}
	r.Action = append(r.Action, &swarmv1.StoreAction{Target: &swarmv1.StoreAction_Node{Node: &swarmv1.Node{Id: "n1"}}})
	data, err := proto.Marshal(r)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func FuzzDecode(f *testing.F) {
	data := entryOfReplicas(f, 4)
	f.Add(data)
	f.Add(data[:len(data)/2])
	var d store.Decoder
	f.Fuzz(func(t *testing.T, data []byte) {
		_, _ = d.Decode(data) // must not panic, or spoil the caches
		want := &swarmv1.InternalRaftRequest{}
		if proto.Unmarshal(data, want) != nil {
			return
		}
		data, err := proto.Marshal(want) // as managers write it, with each message in one piece
		want.Reset()
		if err != nil || want.UnmarshalVT(data) != nil {
			return
		}
		got, err := d.Decode(data)
		if err != nil || !proto.Equal(got, want) {
			t.Errorf("got %v and the error %v, want %v", got, err, want)
		}
	})
}

func TestDecode_sharesThePartsOfReplicas(t *testing.T) {
	r, err := new(store.Decoder).Decode(entryOfReplicas(t, 3))
	if err != nil {
		t.Fatal(err)
	}
	parts := func(t *swarmv1.Task) [4]any {
		return [4]any{t.GetSpec(), t.GetServiceAnnotations(), t.GetEndpoint(), t.GetNetworks()[0].GetNetwork()}
	}
	if parts(r.GetAction()[0].GetTask()) != parts(r.GetAction()[2].GetTask()) {
		t.Error("two replicas have their own copies of equal parts")
	}
}

func TestDecode_refusesAnEntryThatIsCutOff(t *testing.T) {
	data := entryOfReplicas(t, 1)
	if _, err := new(store.Decoder).Decode(data[:len(data)/2]); err == nil {
		t.Error("got no error")
	}
}

func BenchmarkDecode(b *testing.B) {
	data := entryOfReplicas(b, 200)
	var d store.Decoder
	for b.Loop() {
		if _, err := d.Decode(data); err != nil {
			b.Fatal(err)
		}
	}
}

package allocator_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/allocator"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

// attachable is a swarm with the attachable network "open", the workers w1 and w2, and the manager m.
type attachable struct {
	allocator.Attachments
	t     *testing.T
	store *store.Store
}

func newAttachable(t *testing.T, subnet *swarmv1.IPAMConfig, more ...store.Object) attachable {
	spec := subnets(subnet)
	spec.Attachable = true
	s := newStore(t, append(more, network("open", spec),
		&swarmv1.Node{Id: "w1"}, &swarmv1.Node{Id: "w2"}, &swarmv1.Node{Id: "m", Role: swarmv1.NodeRole_MANAGER})...)
	return attachable{allocator.Attachments{Allocator: allocator.New(allocator.Config{Store: s})}, t, s}
}

func (a attachable) on(node string) context.Context {
	return rpc.WithCaller(a.t.Context(), rpc.Caller{NodeID: node})
}

func (a attachable) attach(node string, addresses ...string) (id string, err error) {
	answer, err := a.Attach(a.on(node), &skepv1.AttachRequest{NetworkId: "open", Addresses: addresses})
	return answer.GetAttachmentId(), err
}

func (a attachable) mustAttach(node string, addresses ...string) (id string) {
	a.t.Helper()
	id, err := a.attach(node, addresses...)
	if err != nil {
		a.t.Fatal(err)
	}
	return id
}

func (a attachable) name(node, id string, aliases ...string) error {
	_, err := a.Name(a.on(node), &skepv1.NameRequest{AttachmentId: id, Name: "box", Aliases: aliases})
	return err
}

// untilRefused returns how often f has succeeded, at most limit, and its first error.
func untilRefused(limit int, f func() error) (times int, err error) {
	for ; times < limit; times++ {
		if err = f(); err != nil {
			break
		}
	}
	return times, err
}

func TestAttach_leavesAddressesForOtherNodes(t *testing.T) {
	a := newAttachable(t, &swarmv1.IPAMConfig{Subnet: "10.2.0.0/24"})
	fill := func(node string) (int, error) {
		return untilRefused(256, func() error { _, err := a.attach(node); return err })
	}
	got, err := fill("w1")
	if got != 224 {
		t.Errorf("a worker got %d addresses of a /24, want 224", got)
	}
	wantError(t, err, "the last 28 are kept for tasks and other nodes")
	_, err = a.attach("w1", "10.2.0.250")
	wantError(t, err, "are kept for tasks and other nodes")
	a.mustAttach("w2", "10.2.0.250")
	_, err = fill("m")
	wantError(t, err, "all addresses of network open are in use")
}

func TestAttach_doesNotCountFixedAddressesOutsideOfTheRange(t *testing.T) {
	a := newAttachable(t, &swarmv1.IPAMConfig{Subnet: "10.2.0.0/24", Range: "10.2.0.0/29"})
	for i := range 100 {
		a.mustAttach("w1", fmt.Sprint("10.2.0.", 100+i))
	}
	a.mustAttach("w1")
}

func TestAttach_givesOneAddressOfEachFamily(t *testing.T) {
	a := newAttachable(t, &swarmv1.IPAMConfig{Subnet: "10.2.0.0/24"})
	_, err := a.attach("w1", "10.2.0.7", "::ffff:10.2.0.8")
	wantError(t, err, "one IPv4 and one IPv6 address")
}

func TestAttach_limitsTheAttachmentsOfANodeButKeepsStoredOnes(t *testing.T) {
	var stored []store.Object
	for i := range 5000 {
		stored = append(stored, &swarmv1.Task{
			Id: fmt.Sprint("old", i), NodeId: "w1", Networks: []*swarmv1.NetworkAttachment{{}},
			Spec: &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Attachment{Attachment: &swarmv1.NetworkAttachmentSpec{}}},
		})
	}
	a := newAttachable(t, &swarmv1.IPAMConfig{Subnet: "10.2.0.0/16"}, stored...)
	_, err := a.attach("w1")
	wantError(t, err, "this node has 5000 attachments")
	if err := a.name("w1", "old0", "tool"); err != nil {
		t.Errorf("a stored attachment cannot be renamed: %v", err)
	}
	a.mustAttach("w2")
}

func TestName_limitsTheNamesOfAnAttachmentAndOfANode(t *testing.T) {
	a := newAttachable(t, &swarmv1.IPAMConfig{Subnet: "10.2.0.0/16"})
	id := a.mustAttach("w1")
	if err := a.name("w1", id, slices.Repeat([]string{"shop.example.com"}, 256)...); err != nil {
		t.Error(err)
	}
	long := strings.Repeat("x", 17<<10)
	wantError(t, a.name("w1", id, slices.Repeat([]string{"a"}, 257)...), "use fewer or shorter ones")
	wantError(t, a.name("w1", id, long), "use fewer or shorter ones")
	for what, r := range map[string]*swarmv1.AttachNetworkRequest{
		"container ID": {Config: &swarmv1.NetworkAttachmentConfig{Target: "open"}, ContainerId: long},
		"alias":        {Config: &swarmv1.NetworkAttachmentConfig{Target: "open", Aliases: []string{long}}},
		"option": {Config: &swarmv1.NetworkAttachmentConfig{
			Target: "open", DriverAttachmentOpts: map[string]string{"a": long},
		}},
	} {
		if _, err := a.AttachNetwork(a.on("w1"), r); status.Code(err) != codes.InvalidArgument {
			t.Errorf("a long %s: got %v", what, err)
		}
	}
	_, err := untilRefused(200, func() error { return a.name("w1", a.mustAttach("w1"), long[:15<<10]) })
	wantError(t, err, "exceed 2 MiB")
	if err := a.name("w2", a.mustAttach("w2"), long[:15<<10]); err != nil {
		t.Error(err)
	}
}

func TestName_limitsTheRateOfWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAttachable(t, &swarmv1.IPAMConfig{Subnet: "10.2.0.0/24"})
		id, alias := a.mustAttach("w1"), strings.Repeat("x", 15<<10)
		_, err := untilRefused(5000, func() error { return a.name("w1", id, alias) })
		wantError(t, err, "faster than the managers store them")
		a.mustAttach("w2")
	})
}

func TestAttachNetwork_storesNoUnknownFields(t *testing.T) {
	a := newAttachable(t, &swarmv1.IPAMConfig{Subnet: "10.2.0.0/24"})
	config := &swarmv1.NetworkAttachmentConfig{Target: "open"}
	config.ProtoReflect().SetUnknown([]byte{1 << 3, 7}) // the field target, as a number
	answer, err := a.AttachNetwork(a.on("w1"), &swarmv1.AttachNetworkRequest{Config: config})
	if err != nil {
		t.Fatal(err)
	}
	stored, _ := a.store.View().Tasks.Get(answer.GetAttachmentId()).MarshalVT()
	if err := new(swarmv1.Task).UnmarshalVT(stored); err != nil {
		t.Errorf("other managers cannot decode the attachment: %v", err)
	}
}

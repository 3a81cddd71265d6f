package allocator_test

import (
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
)

func TestAttach_keepsAFixedAddressForItsService(t *testing.T) {
	options := map[string]string{extension.OptionAddress: "10.9.0.2"}
	spec := subnets(&swarmv1.IPAMConfig{Subnet: "10.9.0.0/24"})
	spec.Ipam.Driver = &swarmv1.Driver{Name: "default", Options: options}
	fixed := web("dns", nil, "net")
	fixed.Spec.Task.Networks[0].DriverAttachmentOpts = options
	lead(t, func(s *swarm) {
		runOn := func(node string) *swarmv1.Task {
			task, err := s.run("dns", node)
			if err != nil {
				s.Fatal(err)
			}
			s.wantIn("10.9.0.2/32", task.GetNetworks()[0].GetAddresses()...)
			return task
		}
		s.create(fixed)
		first := runOn("n1")
		s.change(func(tx *store.Tx) error {
			old := store.Copy(tx.Tasks.Get(first.GetId()))
			old.DesiredState = swarmv1.TaskState_SHUTDOWN
			return tx.Update(old)
		})
		_, err := s.run("dns", "n2")
		wantError(s.T, err, "10.9.0.2 is in use")

		s.change(func(tx *store.Tx) error {
			n := store.Copy(tx.Nodes.Get("n1"))
			n.Status = &swarmv1.NodeStatus{State: swarmv1.NodeStatus_DOWN}
			return tx.Update(n)
		})
		runOn("n2")
		s.end(first)
		_, err = s.run("dns", "n2")
		wantError(s.T, err, "10.9.0.2 is in use")
	}, skepNode("n1"), skepNode("n2"), network("net", spec), web("earlier", nil, "net"))
}

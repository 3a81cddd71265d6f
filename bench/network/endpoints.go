package network

import (
	"context"
	"errors"
	"fmt"
	"net/netip"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/skep/skep/bench/labswarm"
	"github.com/skep/skep/bench/process"
)

const (
	listening = 7001 // port of the load server, in each namespace
	published = 8080 // by skep, on every node
	byDocker  = 8090 // by the engine
)

// Names of networks, services and containers.
const (
	open, sealed = "open", "sealed" // networks of the swarm
	caller       = "caller"         // service on the first machine
	callee       = "callee"         // service on the second machine
	alone        = "alone"          // container of the engine itself, on the second machine
)

// endpoints are the machines, namespaces and addresses between which all paths are measured.
type endpoints struct {
	*labswarm.Swarm
	self     string         // the path of this program
	from, to *labswarm.Node // with a task of caller and callee, respectively
	without  *labswarm.Node // without a task
	boxes    map[string]string
	virtual  map[string]netip.Addr // virtual IPs of callee by network
	address  netip.Addr            // of callee's task in the open network
}

func newEndpoints(ctx context.Context, t *labswarm.Swarm, self string) (*endpoints, error) {
	s := &endpoints{
		Swarm: t, self: self, from: t.Nodes[0], to: t.Nodes[1], without: t.Nodes[2],
		boxes: map[string]string{}, virtual: map[string]netip.Addr{},
	}
	for name, options := range map[string]map[string]string{open: nil, sealed: {"encrypted": ""}} {
		if _, err := t.Manager().NetworkCreate(ctx, name, client.NetworkCreateOptions{Driver: "overlay", Options: options}); err != nil {
			return s, fmt.Errorf("create network %s: %w", name, err)
		}
	}
	if err := errors.Join(s.launch(ctx, caller, s.from), s.launch(ctx, callee, s.to, swarm.PortConfig{PublishedPort: published, TargetPort: listening})); err != nil {
		return s, err
	}
	if err := s.publishWithDocker(ctx); err != nil {
		return s, err
	}
	if err := errors.Join(s.createPlainLinks(ctx, s.from, s.to, 1, 2), s.createPlainLinks(ctx, s.to, s.from, 2, 1)); err != nil {
		return s, err
	}
	for _, namespace := range []string{"", s.boxes[callee], s.boxes[alone], "/run/netns/bare", "/run/netns/box"} {
		if err := s.StartServer(ctx, s.to, s.argsIn(namespace, "network-serve", fmt.Sprint(":", listening))...); err != nil {
			return s, fmt.Errorf("serve in namespace %q: %w", namespace, err)
		}
	}
	return s, nil
}

// launch creates a service with one task on a machine, in both networks.
func (s *endpoints) launch(ctx context.Context, name string, on *labswarm.Node, ports ...swarm.PortConfig) error {
	api := s.Manager()
	made, err := api.ServiceCreate(ctx, client.ServiceCreateOptions{Spec: swarm.ServiceSpec{
		Annotations: swarm.Annotations{Name: name},
		TaskTemplate: swarm.TaskSpec{
			ContainerSpec: &swarm.ContainerSpec{Image: labswarm.Image, Command: []string{labswarm.Program}},
			Placement:     &swarm.Placement{Constraints: []string{"node.hostname==" + on.Name}},
			Networks:      []swarm.NetworkAttachmentConfig{{Target: open}, {Target: sealed}},
		},
		EndpointSpec: &swarm.EndpointSpec{Ports: ports},
	}})
	if err != nil {
		return fmt.Errorf("create service %s: %w", name, err)
	}
	if err := s.AwaitTasks(ctx, 1, name); err != nil {
		return err
	}
	filters := client.Filters{}.Add("service", name).Add("desired-state", "running")
	list, err := api.TaskList(ctx, client.TaskListOptions{Filters: filters})
	if err != nil {
		return err
	}
	task := list.Items[0]
	if s.boxes[name], err = sandbox(ctx, on.Engine, task.Status.ContainerStatus.ContainerID); err != nil || name != callee {
		return err
	}
	is, err := api.ServiceInspect(ctx, made.ID, client.ServiceInspectOptions{})
	if err != nil {
		return err
	}
	for _, a := range task.NetworksAttachments {
		in := a.Network.Spec.Name
		for _, v := range is.Service.Endpoint.VirtualIPs {
			if v.NetworkID == a.Network.ID {
				s.virtual[in] = v.Addr.Addr()
			}
		}
		if in == open && len(a.Addresses) > 0 {
			s.address = a.Addresses[0].Addr()
		}
	}
	if !s.address.IsValid() || !s.virtual[open].IsValid() || !s.virtual[sealed].IsValid() {
		return fmt.Errorf("service %s has not all of its addresses: %v, %v", name, s.address, s.virtual)
	}
	return nil
}

// sandbox returns the path of a container's network namespace in its machine.
func sandbox(ctx context.Context, engine *client.Client, id string) (string, error) {
	is, err := engine.ContainerInspect(ctx, id, client.ContainerInspectOptions{})
	if err != nil {
		return "", err
	}
	return is.Container.NetworkSettings.SandboxKey, nil
}

// publishWithDocker publishes a port with Docker's own means.
func (s *endpoints) publishWithDocker(ctx context.Context) error {
	port, _ := network.PortFrom(listening, network.TCP)
	err := labswarm.StartContainer(ctx, s.to.Engine, client.ContainerCreateOptions{
		Name:       alone,
		Config:     &container.Config{Image: labswarm.Image, Entrypoint: []string{labswarm.Program}, ExposedPorts: network.PortSet{port: {}}},
		HostConfig: &container.HostConfig{PortBindings: network.PortMap{port: {{HostPort: fmt.Sprint(byDocker)}}}},
	})
	if err != nil {
		return err
	}
	s.boxes[alone], err = sandbox(ctx, s.to.Engine, alone)
	return err
}

// plainLinksScript creates the links that skep is compared with: a namespace "bare" with only
// a VXLAN device, and namespaces "box" and "spare" on a bridge with another one, like
// containers. %[1]d and %[2]d are the machines' numbers, %[3]s and %[4]s their addresses in
// the LAN.
const plainLinksScript = `set -e
for n in bare hub box spare; do ip netns add $n; ip -n $n link set lo up; done
for x in "7 bare" "8 hub"; do set -- $x
  ip link add by$1 mtu 1450 address 02:42:0a:61:0$1:0%[1]d type vxlan id $1 dstport 4788 local %[3]s nolearning
  ip link set by$1 netns $2
done
ip -n bare addr add 10.97.7.%[1]d/24 dev by7
ip -n bare link set by7 up
bridge -n bare fdb add 02:42:0a:61:07:0%[2]d dev by7 dst %[4]s self permanent
ip -n bare neigh add 10.97.7.%[2]d lladdr 02:42:0a:61:07:0%[2]d dev by7 nud permanent
ip -n hub link add br0 type bridge forward_delay 0 mcast_snooping 0
ip -n hub link set by8 master br0 up
ip -n hub link set br0 up
bridge -n hub fdb append 00:00:00:00:00:00 dev by8 dst %[4]s self permanent
for x in "box %[1]d" "spare 1%[1]d"; do set -- $x
  ip link add $1 netns hub mtu 1450 type veth peer name eth0 mtu 1450 netns $1
  ip -n hub link set $1 master br0 up
  ip -n $1 addr add 10.97.8.$2/24 dev eth0
  ip -n $1 link set eth0 up
done
`

func (s *endpoints) createPlainLinks(ctx context.Context, m, other *labswarm.Node, number, others int) error {
	script := fmt.Sprintf(plainLinksScript, number, others, m.Addr, other.Addr)
	_, err := process.Run(s.Lab.Command(ctx, m.Name, "sh", "-c", script))
	return err
}

// argsIn returns the arguments that run a helper in a namespace of a machine, or in the machine's own.
func (s *endpoints) argsIn(namespace string, args ...string) []string {
	if namespace == "" {
		return args
	}
	return append([]string{"network-enter", namespace, s.self}, args...)
}

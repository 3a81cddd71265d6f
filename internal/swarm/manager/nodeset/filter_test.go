package nodeset_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/nodeset"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func node(id string, changes ...func(n *swarmv1.Node)) *swarmv1.Node {
	n := &swarmv1.Node{
		Id: id, Status: &swarmv1.NodeStatus{State: swarmv1.NodeStatus_READY}, Spec: &swarmv1.NodeSpec{},
		Description: &swarmv1.NodeDescription{
			Platform: &swarmv1.Platform{Os: "linux", Architecture: "x86_64"}, Resources: &swarmv1.Resources{NanoCpus: 4, MemoryBytes: 4},
			Engine: &swarmv1.EngineDescription{Plugins: []*swarmv1.PluginDescription{
				{Type: "Volume", Name: "local"}, {Type: "Volume", Name: "nfs:latest"}, {Type: "Network", Name: "overlay"},
			}},
		},
	}
	for _, change := range changes {
		change(n)
	}
	return n
}

func mounting(kind swarmv1.Mount_Type, driver string) *swarmv1.TaskSpec {
	return &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{Mounts: []*swarmv1.Mount{{
		Type: kind, VolumeOptions: &swarmv1.Mount_VolumeOptions{DriverConfig: &swarmv1.Driver{Name: driver}},
	}}}}}
}

func platforms(platforms ...*swarmv1.Platform) *swarmv1.TaskSpec {
	return &swarmv1.TaskSpec{Placement: &swarmv1.Placement{Platforms: platforms}}
}

func published(protocol swarmv1.PortConfig_Protocol, mode swarmv1.PortConfig_PublishMode, port uint32) *swarmv1.Endpoint {
	return &swarmv1.Endpoint{Spec: &swarmv1.EndpointSpec{Ports: []*swarmv1.PortConfig{{Protocol: protocol, PublishMode: mode, PublishedPort: port, TargetPort: 80}}}}
}

// running returns a task with options of docker run.
func running(options string) *swarmv1.Task {
	return &swarmv1.Task{ServiceAnnotations: &swarmv1.Annotations{Labels: map[string]string{skeplabel.Run: options}}}
}

func withSkep(n *swarmv1.Node) {
	n.Description.Engine.Plugins = append(n.Description.Engine.Plugins, extension.Capabilities{Skep: true}.Plugins()...)
}

// withClusterSocket returns a task that asks for the socket that shows all nodes.
func withClusterSocket() *swarmv1.Task {
	return &swarmv1.Task{Spec: &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: &swarmv1.ContainerSpec{
		Labels: map[string]string{skeplabel.Socket: skeplabel.SocketCluster},
		Mounts: []*swarmv1.Mount{{Type: swarmv1.Mount_BIND, Source: "/var/run/docker.sock"}},
	}}}}
}

func withReadSocket() *swarmv1.Task {
	task := withClusterSocket()
	task.GetSpec().GetContainer().Labels[skeplabel.Socket] = skeplabel.SocketRead
	return task
}

func withTmpfsOwner() *swarmv1.Task {
	owned := &swarmv1.Mount{Type: swarmv1.Mount_TMPFS, TmpfsOptions: &swarmv1.Mount_TmpfsOptions{Options: `[["gid","5"]]`}}
	container := &swarmv1.ContainerSpec{Mounts: []*swarmv1.Mount{owned}}
	return &swarmv1.Task{Spec: &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: container}}}
}

func withBoundPort() *swarmv1.Task {
	labels := map[string]string{skeplabel.Publish: "127.0.0.1:80"}
	return &swarmv1.Task{ServiceAnnotations: &swarmv1.Annotations{Labels: labels}}
}

func withGPUs(kind string, names ...string) func(*swarmv1.Node) {
	return func(n *swarmv1.Node) {
		for _, name := range names {
			n.Description.Resources.Generic = append(n.Description.Resources.Generic, &swarmv1.GenericResource{Resource: &swarmv1.GenericResource_NamedResourceSpec{
				NamedResourceSpec: &swarmv1.NamedGenericResource{Kind: kind, Value: name},
			}})
		}
	}
}

func TestPlace_givesEachTaskItsOwnGPU(t *testing.T) {
	f := nodeset.New()
	f.Update(node("a", withSkep, withGPUs("gpu", "a1", "a2")))
	f.Update(node("b", withSkep, withGPUs("gpu", "b1")))
	var got []string
	places := f.Place(nodeset.NewGroup(running("--gpus 1"), nil, nodeset.Spread), 5, time.Unix(1e9, 0))
	for _, p := range places {
		for _, r := range p.Generic {
			got = append(got, r.GetNamedResourceSpec().GetValue())
		}
	}
	slices.Sort(got)
	if want := []string{"a1", "a2", "b1"}; !slices.Equal(got, want) {
		t.Errorf("tasks got the GPUs %q, want %q", got, want)
	}
	all := nodeset.NewGroup(running("--gpus all"), nil, nodeset.Spread)
	if f.Fits(all, "a") {
		t.Error("a task may have all GPUs, although others use them")
	}
	f.Undo(nodeset.NewGroup(running("--gpus 1"), nil, nodeset.Spread), places...)
	if p, ok := f.PlaceOn(all, "a"); !ok || len(p.Generic) != 2 {
		t.Errorf("a task for all GPUs got %v", p.Generic)
	}
}

func TestFits(t *testing.T) {
	const tcp, udp, host, ingress = swarmv1.PortConfig_TCP, swarmv1.PortConfig_UDP, swarmv1.PortConfig_HOST, swarmv1.PortConfig_INGRESS
	const noSocket = "no manager's socket for skep.socket=cluster on 1 node"
	manager := func(n *swarmv1.Node) { n.Role = swarmv1.NodeRole_MANAGER }
	drained := func(n *swarmv1.Node) { n.Spec.Availability = swarmv1.NodeSpec_DRAIN }
	for _, c := range []struct {
		name     string
		node     *swarmv1.Node
		task     *swarmv1.Task
		networks []string
		want     string // empty if it fits
	}{
		{name: "anything", task: &swarmv1.Task{}},
		{name: "a node that is down", node: node("n", func(n *swarmv1.Node) { n.Status.State = swarmv1.NodeStatus_DOWN }), want: "1 node not available for new tasks"},
		{name: "a node that is drained", node: node("n", drained), want: "1 node not available for new tasks"},
		{
			name: "a container that was started on a drained node", node: node("n", drained),
			task: &swarmv1.Task{Spec: &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Attachment{Attachment: &swarmv1.NetworkAttachmentSpec{}}}},
		},
		{name: "more memory than there is", task: &swarmv1.Task{Spec: &swarmv1.TaskSpec{Resources: &swarmv1.ResourceRequirements{Reservations: &swarmv1.Resources{MemoryBytes: 5}}}}, want: "insufficient resources on 1 node"},
		{name: "a limit above what there is", task: &swarmv1.Task{Spec: &swarmv1.TaskSpec{Resources: &swarmv1.ResourceRequirements{Limits: &swarmv1.Resources{MemoryBytes: 5}}}}},
		{name: "a volume driver that is there", task: &swarmv1.Task{Spec: mounting(swarmv1.Mount_VOLUME, "nfs")}},
		{name: "a volume driver that is not", task: &swarmv1.Task{Spec: mounting(swarmv1.Mount_VOLUME, "ceph")}, want: "missing plugin on 1 node"},
		{name: "an engine that says nothing of itself", node: node("n", func(n *swarmv1.Node) { n.Description.Engine = nil }), task: &swarmv1.Task{Spec: mounting(swarmv1.Mount_VOLUME, "ceph")}},
		{name: "a network driver that is not there", networks: []string{"weave"}, want: "missing plugin on 1 node"},
		{name: "a network driver that is there", networks: []string{"overlay", ""}},
		{name: "a log driver where none is told", task: &swarmv1.Task{LogDriver: &swarmv1.Driver{Name: "syslog"}}},
		{name: "a cluster volume", task: &swarmv1.Task{Spec: mounting(swarmv1.Mount_CLUSTER, "")}, want: "cluster volumes not supported on 1 node"},
		{name: "a constraint", task: &swarmv1.Task{Spec: &swarmv1.TaskSpec{Placement: &swarmv1.Placement{Constraints: []string{"node.role==manager"}}}}, want: "scheduling constraints not satisfied on 1 node"},
		{name: "a constraint on this node alone", task: &swarmv1.Task{Spec: &swarmv1.TaskSpec{Placement: &swarmv1.Placement{Constraints: []string{"node.id==m"}}}}, want: "scheduling constraints not satisfied on 1 node"},
		{name: "a constraint that nobody can read", task: &swarmv1.Task{Spec: &swarmv1.TaskSpec{Placement: &swarmv1.Placement{Constraints: []string{"?"}}}}, want: "scheduling constraints not satisfied on 1 node"},
		{name: "options of docker run on a stock engine", task: running("--pid host"), want: "label skep.run not supported on 1 node"},
		{name: "options of docker run", node: node("n", withSkep), task: running("--pid host")},
		{name: "a bound port", node: node("n", withSkep), task: withBoundPort()},
		{name: "that on a stock engine", task: withBoundPort(), want: "label skep.publish not supported on 1 node"},
		{name: "the socket that reads", node: node("n", withSkep), task: withReadSocket()},
		{
			name: "the socket that reads without skep", node: node("n", manager),
			task: withReadSocket(), want: "label skep.socket=read not supported on 1 node",
		},
		{name: "a tmpfs with an owner", node: node("n", withSkep), task: withTmpfsOwner()},
		{name: "that tmpfs on a plain engine", task: withTmpfsOwner(), want: "tmpfs with uid or gid not supported on 1 node"},
		{name: "the cluster's socket", node: node("n", manager, withSkep), task: withClusterSocket()},
		{name: "that socket on a worker", node: node("n", withSkep), task: withClusterSocket(), want: noSocket},
		{name: "that socket on a manager of Docker", node: node("n", manager), task: withClusterSocket(), want: noSocket},
		{name: "a GPU", node: node("n", withSkep, withGPUs("NVIDIA-GPU", "u1")), task: running("--gpus 1")},
		{name: "more GPUs than there are", node: node("n", withSkep, withGPUs("gpu", "u1")), task: running("--gpus 2"), want: "insufficient resources on 1 node"},
		{name: "all GPUs", node: node("n", withSkep, withGPUs("gpu", "u1", "u2")), task: running("--gpus all")},
		{name: "all GPUs where there are none", node: node("n", withSkep), task: running("--gpus all"), want: "insufficient resources on 1 node"},
		{name: "another name of the platform", task: &swarmv1.Task{Spec: platforms(&swarmv1.Platform{Os: "windows"}, &swarmv1.Platform{Os: "linux", Architecture: "amd64"})}},
		{name: "another platform", task: &swarmv1.Task{Spec: platforms(&swarmv1.Platform{Os: "linux", Architecture: "arm64"})}, want: "unsupported platform on 1 node"},
		{name: "a port in use", task: &swarmv1.Task{Endpoint: published(tcp, host, 8080)}, want: "host-mode port already in use on 1 node"},
		{name: "the port of another protocol", task: &swarmv1.Task{Endpoint: published(udp, host, 8080)}},
		{name: "the port of the ingress network", task: &swarmv1.Task{Endpoint: published(tcp, ingress, 8080)}},
		{name: "a port that the engine chooses", task: &swarmv1.Task{Endpoint: published(tcp, host, 0)}},
		{name: "one more than the service wants on a node", task: &swarmv1.Task{ServiceId: "there", Spec: &swarmv1.TaskSpec{Placement: &swarmv1.Placement{MaxReplicas: 1}}}, want: "max replicas per node limit exceed on 1 node"},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.node == nil {
				c.node = node("n")
			}
			f := nodeset.New()
			f.Update(c.node)
			f.Allocate("n", nodeset.AllocationOf(&swarmv1.Task{ServiceId: "there", Endpoint: published(tcp, host, 8080)}))
			g := nodeset.NewGroup(c.task, c.networks, nodeset.Spread)
			want := ""
			if c.want != "" {
				want = "no suitable node (" + c.want + ")"
			}
			if f.Fits(g, "n") != (want == "") {
				t.Errorf("fits: %v", want != "")
			}
			if got := f.Lacks(g, "n"); (len(got) == 0) != (want == "") {
				t.Errorf("the lacks are %v, but the reason is %q", got, want)
			}
			if got := f.Explain(g); want != "" && (got.Error() != want || !got.Matches(stored(want))) {
				t.Errorf("the reason is %q, want %q", got, want)
			}
		})
	}
}

func TestExplain_startsWithTheMostCommonReason(t *testing.T) {
	f := nodeset.New()
	for i := range 5 {
		f.Update(node(fmt.Sprint(i), func(n *swarmv1.Node) {
			if i > 0 {
				n.Description.Resources.MemoryBytes = 1
			}
			if i == 0 {
				n.Status.State = swarmv1.NodeStatus_DOWN
			}
		}))
	}
	g := nodeset.NewGroup(&swarmv1.Task{Spec: &swarmv1.TaskSpec{Resources: &swarmv1.ResourceRequirements{Reservations: &swarmv1.Resources{MemoryBytes: 2}}}}, nil, nodeset.Spread)
	why := f.Explain(g)
	if got := why.Error(); got != "no suitable node (insufficient resources on 4 nodes; 1 node not available for new tasks)" {
		t.Errorf("got the reason %q", got)
	}
	if !why.Matches(stored("no suitable node (insufficient resources on 1 node)")) || why.Matches(stored("no suitable node (1 node not available for new tasks)")) {
		t.Error("Matches must ignore the numbers of nodes, and only those")
	}
	if got := nodeset.New().Explain(g).Error(); got != "no suitable node" {
		t.Errorf("without nodes: got the reason %q, want \"no suitable node\"", got)
	}
}

// Tasks that fail on a node again and again are better off elsewhere, but better there
// than nowhere.
func TestPlace_avoidsNodesWhereTheServiceFailed(t *testing.T) {
	f := nodeset.New()
	now := time.Unix(1e9, 0)
	f.Update(node("a"))
	f.Update(node("b", func(n *swarmv1.Node) { n.Description.Resources.MemoryBytes = 1 }))
	for range 5 {
		f.Failed("a", "web", 3, now)
	}
	task := &swarmv1.Task{ServiceId: "web", SpecVersion: &swarmv1.Version{Index: 3}, Spec: &swarmv1.TaskSpec{
		Resources: &swarmv1.ResourceRequirements{Reservations: &swarmv1.Resources{MemoryBytes: 1}},
	}}
	first := func(version uint64, now time.Time) string {
		task.SpecVersion = &swarmv1.Version{Index: version}
		g := nodeset.NewGroup(task, nil, nodeset.Spread)
		places := f.Place(g, 2, now)
		f.Undo(g, places...)
		return places[0].Node.GetId() + places[1].Node.GetId()
	}
	if got := first(3, now.Add(time.Minute)); got != "ba" {
		t.Errorf("the version that failed: got the nodes %s, want ba", got)
	}
	if got := first(4, now.Add(time.Minute)); got != "ab" {
		t.Errorf("the next version: got the nodes %s, want ab", got)
	}
	if got := first(3, now.Add(5*time.Minute)); got != "ab" {
		t.Errorf("five minutes after the failures: got the nodes %s, want ab", got)
	}
}

// Labels that come and go must not fill the memory, nor hide nodes that stay the same.
func TestSet_removesUnusedClassesOfNodes(t *testing.T) {
	f := nodeset.New()
	asking := func(constraint string) *nodeset.Group {
		return nodeset.NewGroup(&swarmv1.Task{Spec: &swarmv1.TaskSpec{Placement: &swarmv1.Placement{Constraints: []string{constraint}}}}, nil, nodeset.Spread)
	}
	labelled := func(name, value string) func(*swarmv1.Node) {
		return func(n *swarmv1.Node) {
			n.Spec.Annotations = &swarmv1.Annotations{Labels: map[string]string{name: value}}
		}
	}
	f.Update(node("same", labelled("turn", "none")))
	restless, same := asking("node.labels.turn!=none"), asking("node.labels.turn==none")
	for turn := range 1000 {
		f.Update(node("restless", labelled("turn", fmt.Sprint(turn))))
		if places := f.Place(restless, 1, time.Time{}); len(places) != 1 || places[0].Node.GetId() != "restless" {
			t.Fatalf("iteration %d: got the places %v, want the node restless", turn, places)
		}
	}
	if places := f.Place(same, 1, time.Time{}); len(places) != 1 {
		t.Error("the unchanged node is no longer found")
	}
}

// stored returns the wait of a task that an older leader has given an error.
func stored(err string) extension.Wait {
	return extension.Wait{Text: err, Cause: extension.CauseOf(&swarmv1.TaskStatus{State: swarmv1.TaskState_PENDING, Err: err})}
}

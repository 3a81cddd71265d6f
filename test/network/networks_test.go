//go:build linux

package network_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab"
)

var (
	machines = flag.Int("machines", 3, "number of machines in TestNetworks, at least 3")
	rate     = flag.Int("rate", 100, "requests per second from each client while services are updated and scaled")
)

// networkTest is a swarm with these services, and a container named probe on each node:
//
//	webnet:  web (2 tasks, port 8080, alias site), shop
//	shopnet: shop, far
type networkTest struct {
	*testCluster
	nodes      []*node
	clientAddr string // the address of clients on the LAN
}

// TestNetworks tests networks from containers and from clients on the LAN.
func TestNetworks(t *testing.T) {
	// With the long heartbeat, no task is replaced when a busy machine restarts a daemon slowly.
	s := newCluster(t, max(3, *machines), 1, "--data-path-port", "7789", "--dispatcher-heartbeat=30s")
	w := networkTest{testCluster: s, nodes: s.nodes, clientAddr: s.lanAddress(t)}
	s.network(t, "webnet", "--attachable")
	s.network(t, "shopnet")
	// Busy nodes may take longer than the usual two seconds to learn that a task is to stop.
	s.service(t, "web", "--replicas", "2", "--network", "name=webnet,alias=site", "--publish", "8080:80", "--label", "skep.drain=5")
	s.service(t, "shop", "--network", "webnet", "--network", "shopnet")
	s.service(t, "far", "--network", "shopnet")
	for _, n := range w.nodes {
		n.container(t, "probe", "--network", "webnet")
	}
	for _, step := range []struct {
		sentence string
		do       func(*testing.T)
	}{
		{"a service can be resolved only on its own networks", w.serviceDiscovery},
		{"a virtual IP balances over all tasks, from every node", w.virtualIP},
		{"each stack reaches its own service by a name that two stacks have", w.twoStacks},
		{"no socket of skep starts the container of a task that has ended", w.startOfEndedTask},
		{"DNS round-robin returns all tasks", w.roundRobin},
		{"a published port answers on every node, and tasks see the client's address", w.published},
		{"a port with local ingress answers only on nodes with a task", w.publishedLocally},
		{"tasks get the client's address by PROXY protocol on every node", w.publishedByProxy},
		{"a UDP port answers on every node", w.publishedUDP},
		{"a port in host mode answers on its task's node", w.hostMode},
		{"a bound port answers only on its addresses", w.publishedOnAddresses},
		{"a service can listen on port 53", w.nameServer},
		{"docker run can use attachable networks", w.attachable},
		{"an internal network has no external connectivity", w.internal},
		{"IPv6 works between nodes, beside IPv4", w.bothFamilies},
		{"the subnets of a network reach each other", w.severalSubnets},
		{"a task that is disconnected from its network is replaced", w.disconnected},
		{"fixed addresses of both families work between nodes, and are released", w.fixedAddresses},
		{"full-size packets and large responses arrive", w.largePackets},
		{"jumbo frames are used where the machines' network supports them", w.jumbo},
		{"traffic uses the configured data path port", w.dataPort},
		{"ten networks on one node", w.tenNetworks},
		{"an encrypted network works, and recovers when its interface is down", w.encrypted},
		{"containers of docker run can be resolved by name", w.containerNames},
		{"skep doctor names closed ports and a small MTU while they last", w.swarmDoctor},
		{"skep net doctor finds and repairs faults", w.doctor},
		{"a reused name resolves to the new service at once", w.reusedNames},
		{"no request fails while a service is scaled", w.scaling},
		{"no request fails while a service is updated", w.updates},
		{"connections survive the end of skep on both nodes", w.daemonRestart},
		{"a restarted engine recovers its networks", w.engineRestart},
	} {
		t.Run(step.sentence, func(t *testing.T) {
			began := time.Now()
			step.do(t)
			t.Logf("took %s", time.Since(began).Round(100*time.Millisecond))
		})
	}
}

// nodesOf separates the nodes that have a task of the service from those that
// have none.
func (w networkTest) nodesOf(t *testing.T, service string) (with, without []*node) {
	t.Helper()
	tasks, err := w.tasks(service)
	if err != nil {
		t.Fatal(err)
	}
	on := slices.Collect(maps.Values(tasks))
	for _, n := range w.nodes {
		if slices.Contains(on, n.Name) {
			with = append(with, n)
		} else {
			without = append(without, n)
		}
	}
	return with, without
}

func (w networkTest) serviceDiscovery(t *testing.T) {
	for _, n := range w.nodes {
		n.in("probe", "lookup", "far", "tasks.far", "nobody").wantOutput(t, "unknown\nunknown\nunknown")
		all, err := n.resolve("probe", 1, "web", "site", "shop", "web.webnet", "shop.webnet")
		if err != nil {
			t.Fatal(err)
		}
		for name, row := range all {
			if len(row.addresses) != 1 || len(row.answers) != 1 || !strings.HasPrefix(row.answers[0], serviceOf[name]+".") {
				t.Errorf("on %s, %s is %+v", n.Name, name, row)
			}
		}
	}
	// A task of shop is on both networks, a task of far only on the second.
	w.inTask(t, "shop", "lookup", "web", "far")(func(said string) bool { return !strings.Contains(said, "unknown") }, "shop finds web and far")
	w.inTask(t, "far", "lookup", "web", "site")(func(said string) bool { return said == "unknown\nunknown" }, "far does not find web")
	w.inTask(t, "far", "get", "http://shop/")(func(said string) bool { return strings.HasPrefix(said, "hello from shop.1.") }, "far reaches shop")
	name := w.inTask(t, "web", "lookup", "web.1")
	name(func(said string) bool { return said == "unknown" }, "a task has no short name, as with Docker")
}

// serviceOf maps DNS names to the service that must answer.
var serviceOf = map[string]string{"web": "web", "site": "web", "shop": "shop", "web.webnet": "web", "shop.webnet": "shop"}

// inTask runs tiny in the first task of a service. The returned function checks
// the output.
func (w networkTest) inTask(t *testing.T, service string, args ...string) func(is func(string) bool, sentence string) {
	t.Helper()
	tasks, err := w.tasks(service)
	if err != nil {
		t.Fatal(err)
	}
	for task, on := range tasks {
		if strings.HasPrefix(task, service+".1.") {
			i := slices.IndexFunc(w.nodes, func(n *node) bool { return n.Name == on })
			r := w.nodes[i].engine(append([]string{"exec", task, "tiny"}, args...)...)
			return func(is func(string) bool, sentence string) {
				t.Helper()
				if r.code != 0 || !is(r.out) {
					t.Errorf("want: %s\n%s", sentence, r)
				}
			}
		}
	}
	t.Fatalf("%s.1 does not run: %v", service, tasks)
	return nil
}

func (w networkTest) virtualIP(t *testing.T) {
	truth, err := w.tasks("web")
	if err != nil {
		t.Fatal(err)
	}
	all := slices.Collect(maps.Keys(truth))
	for _, n := range w.nodes {
		rows, err := n.resolve("probe", 40, "web")
		if err != nil {
			t.Fatal(err)
		}
		if row := rows["web"]; !sameElements(row.answers, all) || !sameElements(row.taskAnswers, all) || len(row.tasks) != 2 {
			t.Errorf("on %s web is %+v, want %v", n.Name, row, all)
		}
		// Each task can be resolved by its own name, which contains its ID.
		n.in("probe", "get", "http://"+all[0]+"/").wantOutput(t, "hello from "+all[0])
	}
}

func (w networkTest) roundRobin(t *testing.T) {
	w.service(t, "rr", "--replicas", "3", "--endpoint-mode", "dnsrr", "--network", "webnet")
	for _, n := range w.nodes {
		rows, err := n.resolve("probe", 1, "rr")
		if err != nil {
			t.Fatal(err)
		}
		if row := rows["rr"]; len(row.addresses) != 3 || !sameElements(row.addresses, row.tasks) || len(row.answers) != 3 {
			t.Errorf("on %s rr is %+v", n.Name, row)
		}
	}
}

func (w networkTest) attachable(t *testing.T) {
	_, without := w.nodesOf(t, "web")
	for _, n := range append(without, w.nodes[0]) {
		there := []string{"run", "--rm", "-e", "constraint:node==" + n.Name}
		n.docker(append(there, "--network", "webnet", image, "tiny", "get", "http://web/")...).wantOutput(t, "hello from web.")
		n.docker(append(there, "--network", "shopnet", image, "tiny", "get", "http://far/")...).wantError(t, "network shopnet not manually attachable")
	}
}

func (w networkTest) internal(t *testing.T) {
	w.serveOnLAN(t, "serve", ":7070")
	there := "http://" + w.clientAddr + ":7070/client"
	w.network(t, "closed", "--internal", "--attachable")
	w.service(t, "inner", "--network", "closed", "--replicas", "2")
	for _, n := range w.nodes {
		n.in("probe", "get", there).wantOutput(t, n.addr) // the source address is that of its machine
		n.container(t, "inside", "--network", "closed")
		n.in("inside", "get", "http://inner/").wantOutput(t, "hello from inner.")
		n.in("inside", "get", there).wantError(t, "unreachable")
	}
}

func (w networkTest) bothFamilies(t *testing.T) {
	w.network(t, "six", "--ipv6", "--subnet", "fd77:1::/64", "--subnet", "10.78.0.0/24", "--attachable")
	w.service(t, "dual", "--network", "six", "--replicas", "2", "--constraint", "node.hostname!=n2")
	n := w.nodes[1]
	n.container(t, "asker", "--network", "six")
	rows, err := n.resolve("asker", 20, "dual")
	if err != nil {
		t.Fatal(err)
	}
	row := rows["dual"]
	families := func(all []string) (v4, v6 int) {
		for _, text := range all {
			if a, err := netip.ParseAddr(text); err == nil && a.Is4() {
				v4++
			} else if err == nil {
				v6++
			}
		}
		return v4, v6
	}
	if v4, v6 := families(row.addresses); v4 != 1 || v6 > 1 { // Docker gives services no IPv6 address
		t.Errorf("the service has the addresses %v, want one of IPv4", row.addresses)
	}
	if v4, v6 := families(row.tasks); v4 != 2 || v6 != 2 {
		t.Errorf("its tasks have the addresses %v, want two of each family", row.tasks)
	}
	if len(row.answers) != 2 || !sameElements(row.answers, row.taskAnswers) {
		t.Errorf("not all tasks have answered at all addresses: %+v", row)
	}
	for _, a := range append(row.addresses, row.tasks...) {
		n.in("asker", "get", "http://"+netip.AddrPortFrom(netip.MustParseAddr(a), 80).String()+"/client").ok(t)
	}
}

func (w networkTest) jumbo(t *testing.T) {
	mtu := func(size int) {
		t.Helper()
		larger := fmt.Sprintf("for link in $(ip -o link | cut -d: -f2 | cut -d@ -f1 | grep -vw lo); do ip link set $link mtu %d; done", size)
		run("hub# "+larger, w.Lab.Command(context.Background(), lab.Hub, "sh", "-c", larger)).ok(t)
		for _, n := range w.nodes {
			n.shell(fmt.Sprint("ip link set eth0 mtu ", size)).ok(t)
		}
	}
	t.Cleanup(func() { mtu(1500) })
	mtu(9000)
	w.network(t, "wide", "--attachable")
	w.serviceOf(t, "hall", []string{"udp", ":7"}, "--mode", "global", "--network", "wide")
	w.nodes[1].container(t, "guest", "--network", "wide")
	for a := range strings.SplitSeq(w.nodes[1].in("guest", "lookup", "tasks.hall").ok(t), ",") {
		w.nodes[1].in("guest", "udpget", a+":7", "full").wantOutput(t, "8922 bytes there, 8922 back")
	}
}

func (w networkTest) dataPort(t *testing.T) {
	for _, n := range w.nodes {
		links := n.shell("nsenter --net=/run/skep/network/netns ip -d link")
		if links.ok(t); !strings.Contains(links.out, "dstport 7789") || strings.Contains(links.out, "dstport 4799") {
			t.Error(links)
		}
	}
}

func (w networkTest) largePackets(t *testing.T) {
	w.serviceOf(t, "big", []string{"udp", ":7"}, "--mode", "global", "--network", "webnet")
	for _, n := range w.nodes {
		r := n.in("probe", "lookup", "tasks.big")
		all := strings.Split(r.ok(t), ",")
		if len(all) != len(w.nodes) {
			t.Errorf("want a task on each node: %s", r)
		}
		for _, a := range append(all, "big") {
			r := n.in("probe", "udpget", a+":7", "full")
			if sizes := regexp.MustCompile(`(\d+) bytes there, (\d+) back`).FindStringSubmatch(r.out); sizes == nil || sizes[1] != sizes[2] {
				t.Errorf("no answer to a full-size packet to %s: %s", a, r)
			}
		}
		for _, url := range []string{"http://web/large/1000000", "http://" + w.nodes[0].addr + ":8080/large/1000000"} {
			if r := n.in("probe", "get", url); r.code != 0 || r.took > 5*time.Second {
				t.Errorf("1 MB from %s to %s took %s: status %d %s", url, n.Name, r.took, r.code, r.err)
			}
		}
	}
	for _, n := range w.nodes {
		if r := w.fromClient("get", "http://"+n.addr+":8080/large/1000000"); r.code != 0 || r.took > 5*time.Second {
			t.Errorf("1 MB through %s to the LAN took %s: status %d %s", n.Name, r.took, r.code, r.err)
		}
	}
}

func (w networkTest) tenNetworks(t *testing.T) {
	const many = 10
	here, there := w.nodes[1], w.nodes[2]
	var names []string
	joined := []string{"--constraint", "node.hostname==" + there.Name}
	for i := range many {
		name := fmt.Sprintf("net%d", i)
		names, joined = append(names, "hub."+name), append(joined, "--network", name)
		w.network(t, name, "--attachable")
	}
	w.service(t, "hub", joined...)
	here.container(t, "hermes", "--network", "net0")
	for i := 1; i < many; i++ { // engines before API 1.44 accept one network at a time
		here.docker("network", "connect", fmt.Sprintf("net%d", i), here.containerName("hermes")).ok(t)
	}
	rows, err := here.resolve("hermes", 1, names...)
	if err != nil {
		t.Fatal(err)
	}
	ways := map[string]bool{}
	for name, row := range rows {
		if len(row.addresses) != 1 || len(row.answers) != 1 || !strings.HasPrefix(row.answers[0], "hub.1.") {
			t.Errorf("%s is %+v", name, row)
			continue
		}
		ways[row.addresses[0]] = true
	}
	if len(ways) != many {
		t.Errorf("resolved to %d different addresses, want %d", len(ways), many)
	}
}

func (w networkTest) reusedNames(t *testing.T) {
	last := w.nodes[len(w.nodes)-1]
	for round := range 2 {
		w.service(t, "again", "--network", "webnet", "--replicas", "2")
		truth, err := w.tasks("again")
		if err != nil {
			t.Fatal(err)
		}
		all := slices.Collect(maps.Keys(truth))
		for _, n := range w.nodes {
			eventually(t, func() error { // busy nodes may learn of new tasks with a delay
				rows, err := n.resolve("probe", 15, "again")
				if err != nil {
					return err
				}
				row := rows["again"]
				for _, answer := range slices.Concat(row.answers, row.taskAnswers) {
					if strings.HasPrefix(answer, "again.") && !slices.Contains(all, answer) {
						t.Errorf("round %d: on %s a removed task answered: %+v, want %v", round, n.Name, row, all)
					}
				}
				if !sameElements(row.answers, all) || !sameElements(row.taskAnswers, all) {
					return fmt.Errorf("round %d: on %s it is %+v, want %v", round, n.Name, row, all)
				}
				return nil
			})
		}
		w.currentManager().docker("service", "rm", "again").ok(t)
	}
	for round := range 2 {
		w.currentManager().docker("network", "create", "-d", "overlay", "--attachable", "brief").ok(t)
		w.service(t, "once", "--network", "brief")
		for _, n := range []*node{w.nodes[0], last} {
			r := n.docker("run", "--rm", "-e", "constraint:node=="+n.Name, "--network", "brief", image, "tiny", "get", "http://once/")
			if !strings.HasPrefix(r.out, "hello from once.1.") {
				t.Errorf("round %d of a network: %s", round, r)
			}
		}
		w.currentManager().docker("service", "rm", "once").ok(t)
		w.removeNetwork(t, "brief")
	}
}

func (w networkTest) scaling(t *testing.T) {
	requests := []*traffic{w.trafficFromLAN(t, *rate, w.urls("8080")...), w.nodes[1].trafficFrom(t, "probe", *rate, "http://web/")}
	for _, replicas := range []string{"4", "1", "2"} {
		w.currentManager().docker("service", "scale", "web="+replicas).ok(t)
	}
	checkNoFailures(t, "scaling", requests...)
}

// checkDiscovery returns an error unless all nodes reach exactly the tasks that the
// managers report as running.
func (s *testCluster) checkDiscovery(container string, services ...string) error {
	truth, err := s.tasks(services...)
	if err != nil {
		return err
	}
	var wrong []error
	for _, n := range s.nodes {
		rows, err := n.resolve(container, 3, services...)
		if err != nil {
			wrong = append(wrong, err)
			continue
		}
		for _, name := range services {
			if why := rows[name].diff(name, truth); why != "" {
				wrong = append(wrong, fmt.Errorf("on %s: %s", n.Name, why))
			}
		}
	}
	return errors.Join(wrong...)
}

// diff describes how the row differs from the running tasks, or returns "".
func (r resolution) diff(service string, running map[string]string) string {
	var want []string
	for task := range running {
		if strings.HasPrefix(task, service+".") {
			want = append(want, task)
		}
	}
	if !sameElements(r.taskAnswers, want) || len(want) > 0 && len(r.answers) == 0 || slices.ContainsFunc(r.answers, func(a string) bool { return !slices.Contains(want, a) }) {
		return fmt.Sprintf("%s is %+v, and there are %v", service, r, want)
	}
	return ""
}

//go:build linux

package network

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/swarm/network/networkclient"
)

// visible returns the networks of a container that is attached to them in this order.
func visible(networks ...*networkclient.Network) visibleNetworks {
	v := visibleNetworks{views: map[string]*networkView{}}
	for _, n := range networks {
		v.ids = append(v.ids, n.Settings.GetName())
		v.views[n.Settings.GetName()] = viewOf(n)
	}
	return v
}

func answer(v visibleNetworks, name string) string {
	found, known := v.resolve(name)
	slices.SortFunc(found, netip.Addr.Compare)
	return fmt.Sprint(found, known)
}

func TestResolve_prefersServicesAndTasksToAttachments(t *testing.T) {
	services := map[string][]any{
		"with a virtual IP":      {virtual("web", 1, "WWW"), member("t1", "web", 1, ready, "host-1")},
		"with DNS round-robin":   {virtual("web", 0, "WWW"), member("t1", "web", 1, ready, "host-1")},
		"without a running task": {virtual("web", 0, "WWW"), member("t1", "web", 1, present, "host-1")},
	}
	var names []string
	for _, name := range []string{"name-of-web", "www", "tasks.name-of-web", "tasks.www", "name-of-t1", "host-1"} {
		names = append(names, name, name+".red")
	}
	for kind, service := range services {
		for _, name := range names {
			byAlias, byName := member("c1", "", 8, ready, strings.ToUpper(name)), member("c2", "", 9, ready)
			byName.Name = name
			both := networkWith(append([]any{byAlias, byName}, service...)...)
			other := networkWith(byAlias, byName)
			other.Settings = &skepv1.NetworkSettings{Name: "blue"}
			earlier := visible(both)
			earlier.views["Red"] = viewOf(networkWith(byAlias, byName), both)

			want := answer(visible(networkWith(service...)), name)
			for where, v := range map[string]visibleNetworks{
				"in the same network":   visible(both),
				"that are older":        earlier,
				"in an earlier network": visible(other, networkWith(service...)),
				"in a later network":    visible(networkWith(service...), other),
			} {
				if got := answer(v, name); got != want {
					t.Errorf("a service %s, attachments %s: %s is %s, want %s", kind, where, name, got, want)
				}
			}
		}
	}
}

func TestNameOf_givesNoAttachmentTheNameOfAService(t *testing.T) {
	same := member("c1", "", 8, ready)
	same.Name = "Name-of-web"
	v := visible(networkWith(virtual("web", 1), member("t1", "web", 1, present), same, member("c2", "", 9, ready)))
	for address, want := range map[string]string{
		"10.0.1.1": "name-of-web.Red", "10.0.0.1": "name-of-t1.Red", "10.0.0.8": "", "10.0.0.9": "name-of-c2.Red",
	} {
		if got := v.nameOf(netip.MustParseAddr(address)); got != want {
			t.Errorf("%s has the name %q, want %q", address, got, want)
		}
	}
}

func TestResolve_showsStartingTasksToTheirPeersButNotToClients(t *testing.T) {
	task := func(id, service string, n byte, r readiness, hostname string) *skepv1.Member {
		m := member(id, service, n, present, hostname)
		m.Addresses, m.Starting, m.Closed = m.GetAddresses()[:1], r == starting, r == portsClosed
		if r >= portsClosed {
			m.State = ready
		}
		return m
	}
	n := networkWith(
		virtual("db", 1, "cluster"), task("t1", "db", 1, portsOpen, "db-1"), task("t2", "db", 2, starting, "db-1"),
		task("t3", "db", 3, portsClosed, "db-3"), task("t4", "db", 4, unusable, "db-4"),
		virtual("arbiter", 0, "cluster"), task("t5", "arbiter", 5, starting, "judge"),
		virtual("worker", 2), task("t6", "worker", 6, portsClosed, "worker-1"),
	)
	for _, c := range []struct {
		asker      byte
		name, want string
	}{
		{6, "tasks.name-of-db", "[10.0.0.1]"},
		{1, "tasks.name-of-db", "[10.0.0.1 10.0.0.2 10.0.0.3]"},
		{2, "tasks.name-of-db", "[10.0.0.1 10.0.0.2 10.0.0.3]"},
		{5, "tasks.name-of-db", "[10.0.0.1]"},
		{5, "tasks.cluster", "[10.0.0.1 10.0.0.2 10.0.0.3 10.0.0.5]"},
		{6, "tasks.cluster", "[10.0.0.1]"},
		{6, "name-of-arbiter", "[]"},
		{1, "judge", "[10.0.0.5]"},
		{6, "db-1", "[10.0.0.1]"},
		{6, "db-4", "[]"},
		{1, "tasks.name-of-worker", "[10.0.0.6]"},
	} {
		v := visible(n)
		v.own = map[string]netip.Addr{"Red": netip.AddrFrom4([4]byte{10, 0, 0, c.asker})}
		if got := answer(v, c.name); got != c.want+" true" {
			t.Errorf("t%d finds %s at %s, want %s", c.asker, c.name, got, c.want)
		}
	}
	for virtualIP, want := range map[string]string{"10.0.1.1": "[10.0.0.1]", "10.0.1.2": "[10.0.0.6]"} {
		if got := fmt.Sprint(viewOf(n).backends[netip.MustParseAddr(virtualIP)].Ready); got != want {
			t.Errorf("%s leads to %s, want %s", virtualIP, got, want)
		}
	}
}

func TestResolve_staysInTheNetworkThatHasTheTasksOfAService(t *testing.T) {
	named := func(name string, n *networkclient.Network) *networkclient.Network {
		n.Settings = &skepv1.NetworkSettings{Name: name}
		return n
	}
	old := named("old", networkWith(virtual("db", 1, "sql"), member("t1", "db", 1, ready)))
	inOld := answer(visible(old), "sql")
	for name, c := range map[string]struct {
		added  *networkclient.Network
		useOld bool
	}{
		"an update has just added it": {networkWith(virtual("db", 2, "sql"), member("t2", "db", 2, present)), true},
		"it has a ready task":         {networkWith(virtual("db", 2, "sql"), member("t2", "db", 2, ready)), false},
		"it has another service":      {networkWith(virtual("other", 2, "sql")), false},
	} {
		if got := answer(visible(named("added", c.added), old), "sql"); (got == inOld) != c.useOld {
			t.Errorf("%s: got %s, and %s in the old network", name, got, inOld)
		}
	}
}

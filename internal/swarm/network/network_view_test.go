//go:build linux

package network

import (
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/network/loadbalancer"
	"github.com/skep/skep/internal/swarm/network/networkclient"
	"github.com/skep/skep/internal/testing/longtest"
)

const ready, present = skepv1.Member_READY, skepv1.Member_PRESENT

// member has the address 10.0.0.N, and fd00::N.
func member(id, service string, n byte, state skepv1.Member_State, aliases ...string) *skepv1.Member {
	return &skepv1.Member{
		Id: id, ServiceId: service, Name: "name-of-" + id, Aliases: aliases, State: state,
		Addresses: [][]byte{{10, 0, 0, n}, {0: 0xfd, 15: n}},
	}
}

// virtual has the address 10.0.1.N, or with 0 none.
func virtual(id string, n byte, aliases ...string) *skepv1.Balanced {
	s := &skepv1.Balanced{Id: id, Name: "name-of-" + id, Aliases: aliases}
	if n != 0 {
		s.Addresses = [][]byte{{10, 0, 1, n}}
	}
	return s
}

// networkWith returns a network with the given members and services.
func networkWith(things ...any) *networkclient.Network {
	n := &networkclient.Network{
		Version: 1, Settings: &skepv1.NetworkSettings{Name: "Red"},
		Members: map[string]*skepv1.Member{}, Services: map[string]*skepv1.Balanced{}, Hosts: map[string]*skepv1.Host{},
	}
	for _, t := range things {
		switch t := t.(type) {
		case *skepv1.Member:
			n.Members[t.GetId()] = t
		case *skepv1.Balanced:
			n.Services[t.GetId()] = t
		}
	}
	return n
}

func viewOf(states ...*networkclient.Network) *networkView {
	r := newNetworkView()
	for _, n := range states {
		r.update(n)
	}
	return r
}

func TestNetworkView_looksUpNames(t *testing.T) {
	web := []any{
		virtual("web", 1, "www", "Shop"), member("t1", "web", 1, ready, "own"), member("t2", "web", 2, ready), member("t3", "web", 3, present),
	}
	tasks := "10.0.0.1 10.0.0.2 fd00::1 fd00::2"
	for _, c := range []struct {
		name, ask, want string
		known           bool
		in              []any
	}{
		{"a service by its virtual address", "name-of-web", "10.0.1.1", true, web},
		{"a service by its alias", "www", "10.0.1.1", true, web},
		{"an alias with large letters", "shop", "10.0.1.1", true, web},
		{"all tasks that are ready", "tasks.name-of-web", tasks, true, web},
		{"all tasks by an alias", "tasks.www", tasks, true, web},
		{"a task", "name-of-t1", "10.0.0.1 fd00::1", true, web},
		{"a task that is not ready", "name-of-t3", "", true, web},
		{"a task by its hostname", "own", "10.0.0.1 fd00::1", true, web},
		{"a service whose tasks have its name for a hostname", "www", "10.0.1.1", true, []any{virtual("web", 1, "www"), member("t1", "web", 1, ready, "www")}},
		{"a service without tasks whose name is a hostname", "www", "", true, []any{virtual("db", 0, "www"), member("t1", "web", 1, ready, "www")}},
		{"a service without a virtual address", "name-of-db", "10.0.0.4 fd00::4", true, []any{virtual("db", 0), member("t4", "db", 4, ready), member("t5", "db", 5, present)}},
		{"a service without tasks", "name-of-db", "", true, []any{virtual("db", 0)}},
		{"a container by its alias", "tool", "10.0.0.6 fd00::6", true, []any{member("c", "", 6, ready, "Tool")}},
		{"two services with one alias", "www", "10.0.1.1 10.0.1.2", true, []any{virtual("a", 1, "www"), virtual("b", 2, "www")}},
		{"an unknown name", "nobody", "", false, web},
		{"no name", "", "", false, web},
	} {
		t.Run(c.name, func(t *testing.T) {
			found, known := visible(networkWith(c.in...)).resolve(c.ask)
			var all []string
			for _, a := range found {
				all = append(all, a.String())
			}
			slices.Sort(all)
			if got := strings.Join(all, " "); got != c.want || known != c.known {
				t.Errorf("lookup(%q) = %q, %v; want %q, %v", c.ask, got, known, c.want, c.known)
			}
		})
	}
}

func TestNetworkView_balancesOverReadyTasks(t *testing.T) {
	at := netip.MustParseAddr("10.0.1.1")
	first := networkWith(virtual("web", 1), member("t1", "web", 1, ready), member("t2", "web", 2, ready))
	r := viewOf(first)
	next := networkWith(first.Services["web"], first.Members["t1"], member("t2", "web", 2, present))
	r.update(next)
	want := loadbalancer.Backends{Ready: []netip.Addr{netip.MustParseAddr("10.0.0.1")}, Leaving: []netip.Addr{netip.MustParseAddr("10.0.0.2")}}
	if got := r.backends[at]; !reflect.DeepEqual(got, want) {
		t.Errorf("the service has the backends %v, want %v", got, want)
	}
	if r.update(networkWith()); len(r.backends) != 0 {
		t.Errorf("the removed service still has the backends %v", r.backends)
	}
}

func TestNetworkView_keepsNoConnectionsToATaskOnALostNode(t *testing.T) {
	lost := member("t2", "web", 2, present)
	lost.Lost = true
	r := viewOf(networkWith(virtual("web", 1), member("t1", "web", 1, ready), lost))
	want := loadbalancer.Backends{Ready: []netip.Addr{netip.MustParseAddr("10.0.0.1")}}
	if got := r.backends[netip.MustParseAddr("10.0.1.1")]; !reflect.DeepEqual(got, want) {
		t.Errorf("the service has the backends %v, want %v", got, want)
	}
}

func TestNetworkView_usesASilentTaskUntilAnotherOneIsReady(t *testing.T) {
	silent := member("t2", "web", 2, present)
	silent.Lost, silent.Silent = true, true
	first, second := []netip.Addr{netip.MustParseAddr("10.0.0.1")}, []netip.Addr{netip.MustParseAddr("10.0.0.2")}
	for state, want := range map[skepv1.Member_State]loadbalancer.Backends{
		present: {Ready: second, Leaving: first},
		ready:   {Ready: first},
	} {
		r := viewOf(networkWith(virtual("web", 1), member("t1", "web", 1, state), silent))
		if got := r.backends[netip.MustParseAddr("10.0.1.1")]; !reflect.DeepEqual(got, want) {
			t.Errorf("beside a task that is %v, the backends are %v, want %v", state, got, want)
		}
		v := visibleNetworks{ids: []string{"red"}, views: map[string]*networkView{"red": r}}
		if found, _ := v.resolve("tasks." + r.services["web"].GetName()); len(found) == 0 || found[0] != want.Ready[0] {
			t.Errorf("beside a task that is %v, tasks.web is %v, want %v", state, found, want.Ready)
		}
	}
}

func TestNetworkView_movesANameToItsNewOwner(t *testing.T) {
	r := viewOf(networkWith(member("old", "", 1, ready, "db")), networkWith(member("new", "", 1, ready, "db")))
	v := visibleNetworks{ids: []string{"red"}, views: map[string]*networkView{"red": r}}
	if found, _ := v.resolve("db"); len(found) != 2 || found[0].String() != "10.0.0.1" {
		t.Errorf("lookup(\"db\") = %v", found)
	}
	_, known := v.resolve("name-of-old")
	if known || r.owners[netip.MustParseAddr("10.0.0.1")].name != "name-of-new" {
		t.Errorf("the address still belongs to the removed container: %v", r.owners)
	}
}

// snapshot returns the content of a view, independent of the order of name owners.
func snapshot(r *networkView) map[string]any {
	names := map[string][]string{}
	for name, all := range r.names {
		for _, b := range all {
			names[name] = append(names[name], fmt.Sprint(b))
		}
		slices.Sort(names[name])
	}
	backends := maps.Clone(r.backends)
	for virtual, b := range backends { // their order depends on the history
		b.Ready = slices.SortedFunc(slices.Values(b.Ready), netip.Addr.Compare)
		backends[virtual] = b
	}
	return map[string]any{
		"name": r.name, "members": r.members, "services": r.services, "tasks": r.tasks, "names": names, "owners": r.owners,
		"virtual": backends,
	}
}

func TestNetworkView_dependsOnlyOnTheLastState(t *testing.T) {
	name := rapid.SampledFrom([]string{"a", "A", "b", "tasks.a", ""})
	longtest.Check(t, func(t *rapid.T) {
		r, n := newNetworkView(), networkWith()
		for range rapid.IntRange(1, 6).Draw(t, "states") {
			next := networkWith()
			addresses := rapid.Permutation([]byte{1, 2, 3, 4, 5, 6, 7, 8}).Draw(t, "addresses")
			// What stays is the same object, and keeps its address.
			for id, m := range n.Members {
				if rapid.Bool().Draw(t, "stays") {
					next.Members[id] = m
					addresses = slices.DeleteFunc(addresses, func(a byte) bool { return a == m.GetAddresses()[0][3] })
				}
			}
			free := rapid.Permutation([]byte{1, 2, 3, 4}).Draw(t, "virtual addresses")
			for id, s := range n.Services {
				if rapid.Bool().Draw(t, "service stays") {
					next.Services[id] = s
					free = slices.DeleteFunc(free, func(a byte) bool { return len(s.GetAddresses()) > 0 && a == s.GetAddresses()[0][3] })
				}
			}
			for i, id := range rapid.SliceOfNDistinct(rapid.SampledFrom([]string{"t1", "t2", "t3", "t4"}), 0, 4, rapid.ID).Draw(t, "members") {
				if next.Members[id] == nil {
					m := member(id, rapid.SampledFrom([]string{"", "s1", "s2", "s3"}).Draw(t, "of"), addresses[i], rapid.SampledFrom([]skepv1.Member_State{ready, present}).Draw(t, "is"), name.Draw(t, "alias"))
					m.Name = name.Draw(t, "name") + id
					next.Members[id] = m
				}
			}
			for i, id := range rapid.SliceOfNDistinct(rapid.SampledFrom([]string{"s1", "s2"}), 0, 2, rapid.ID).Draw(t, "services") {
				if next.Services[id] == nil {
					s := virtual(id, free[i]*byte(rapid.IntRange(0, 1).Draw(t, "virtual")), name.Draw(t, "alias"), name.Draw(t, "alias"))
					s.Name = name.Draw(t, "name")
					next.Services[id] = s
				}
			}
			n = next
			r.update(&networkclient.Network{Settings: n.Settings, Members: maps.Clone(n.Members), Services: maps.Clone(n.Services)})
			if got, want := snapshot(r), snapshot(viewOf(n)); !reflect.DeepEqual(got, want) {
				t.Fatalf("got\n%v\nwant\n%v", got, want)
			}
		}
	})
}

func TestNetworkView_hasTheSubnetsOfBothPartsWhileTasksMove(t *testing.T) {
	n := networkWith()
	n.Settings.Subnets = []string{"fd00::/64", "10.0.0.0/24"}
	for carrier, want := range map[string][2]string{
		extension.CarrierBoth: {"10.0.7.0/24", "10.0.0.0/24"}, extension.CarrierSkep: {"invalid Prefix", "invalid Prefix"},
	} {
		n.Settings.Options = map[string]string{extension.OptionCarrier: carrier, extension.OptionSubnet: "10.0.7.0/24"}
		if r := viewOf(n); r.skep.String() != want[0] || r.engines.String() != want[1] {
			t.Errorf("%s: got the subnets %s of skep and %s of engines", carrier, r.skep, r.engines)
		}
	}
}

func TestNetworkView_aChangedTaskShiftsNoOtherBackends(t *testing.T) {
	first := networkWith(member("t2", "web", 2, ready), member("t4", "web", 4, ready), member("t6", "web", 6, ready))
	first.Services["web"] = &skepv1.Balanced{Id: "web", Name: "web", Addresses: [][]byte{{10, 0, 1, 1}}}
	web, m, t1 := first.Services["web"], first.Members, member("t1", "web", 1, ready)
	r := viewOf(first)
	for _, step := range []struct {
		network *networkclient.Network
		want    string
	}{
		{networkWith(web, t1, m["t2"], m["t4"], m["t6"]), "[10.0.0.2 10.0.0.4 10.0.0.6 10.0.0.1]"},
		{networkWith(web, t1, m["t4"], m["t6"]), "[10.0.0.1 10.0.0.4 10.0.0.6]"},
		{networkWith(web, t1, m["t2"], m["t6"]), "[10.0.0.1 10.0.0.2 10.0.0.6]"},
	} {
		got := r.update(step.network).set[netip.MustParseAddr("10.0.1.1")].Ready
		if fmt.Sprint(got) != step.want {
			t.Errorf("the backends are %v, want %s", got, step.want)
		}
	}
}

func TestNetworkView_onlyFurtherBackendsOfALargeServiceCanWait(t *testing.T) {
	web, leaving := virtual("web", 1), member("leaving", "web", 100, present)
	stateOf := func(tasks int, more ...any) *networkclient.Network {
		for i := range tasks {
			more = append(more, member(fmt.Sprint("t", i), "web", byte(1+i), ready))
		}
		return networkWith(more...)
	}
	small, large := stateOf(manyBackends-1, web), stateOf(manyBackends+1, web, leaving)
	for name, test := range map[string]struct {
		before, after *networkclient.Network
		want          bool
	}{
		"a further task":         {large, stateOf(manyBackends+2, web, leaving), true},
		"a task becomes ready":   {large, stateOf(manyBackends+1, web, member("leaving", "web", 100, ready)), true},
		"of a small service":     {small, stateOf(manyBackends, web), false},
		"a task is gone":         {large, stateOf(manyBackends, web, leaving), false},
		"a task is replaced":     {large, stateOf(manyBackends, web, leaving, member("new", "web", 99, ready)), false},
		"a leaving task is gone": {large, stateOf(manyBackends+2, web), false},
		"and a new service":      {large, stateOf(manyBackends+2, web, leaving, virtual("db", 2)), false},
		"the service is gone":    {large, stateOf(manyBackends+1, leaving), false},
	} {
		if got := viewOf(test.before).update(test.after).canWait; got != test.want {
			t.Errorf("%s: canWait = %t, want %t", name, got, test.want)
		}
	}
}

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

//go:build linux

package network

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/swarm/model/servicename"
	"github.com/skep/skep/internal/swarm/network/networkclient"
)

// stacked returns the service STACK_NAME with its short name as an alias. A lower n means an older service; see
// virtual for its address.
func stacked(name string, n byte, aliases ...string) *skepv1.Balanced {
	stack, short, _ := strings.Cut(name, "_")
	s := virtual(name, n, append(aliases, short)...)
	s.Name, s.Stack, s.Created = name, stack, int64(n)
	return s
}

// stackNetwork returns a network. It belongs to a stack if its name is STACK_NAME.
func stackNetwork(name string, things ...any) *networkclient.Network {
	n := networkWith(things...)
	n.Settings = &skepv1.NetworkSettings{Name: name}
	if stack, _, found := strings.Cut(name, "_"); found {
		n.Settings.Stack = stack
	}
	return n
}

func TestResolve_givesANameOneMeaning(t *testing.T) {
	type networks = []*networkclient.Network
	in := stackNetwork
	prod, stage := stacked("prod_api", 1), stacked("stage_api", 2)
	roundRobin, withHostname, loose := stacked("stage_api", 0), stacked("stage_server", 3), virtual("api", 4)
	roundRobin.Created, loose.Name = 9, "api"
	withHostname.ReservedNames = slices.Concat(
		servicename.ReservedHostname("api"), servicename.ReservedHostname("db-{{.Task.Slot}}"))
	for _, c := range []struct {
		sentence, stack, name, want string
		in                          networks
	}{
		{"the own stack wins in a shared network", "stage", "api", "[10.0.1.2]", networks{in("edge", prod, stage)}},
		{"also with a qualified name", "stage", "api.edge", "[10.0.1.2]", networks{in("edge", prod, stage)}},
		{"also in a later network", "stage", "api", "[10.0.1.2]", networks{in("a", prod), in("b", stage)}},
		{"also against a full name", "stage", "api", "[10.0.1.2]", networks{in("edge", loose, stage)}},
		{"also without a task", "stage", "api", "[]", networks{in("edge", prod), in("stage_net", roundRobin)}},
		{"also for its tasks", "stage", "tasks.api", "[]",
			networks{in("edge", prod, member("t1", "prod_api", 1, ready), stage)}},
		{"also with a hostname", "stage", "api", "[10.0.0.3 fd00::3]",
			networks{in("edge", prod), in("stage_net", withHostname, member("t3", "stage_server", 3, ready, "api"))}},
		{"also with the hostname of no task", "stage", "api", "[]", networks{in("edge", prod, withHostname)}},
		{"also with the hostname of a slot", "stage", "db-12", "[]",
			networks{in("edge", prod, member("t1", "prod_api", 1, ready, "db-12"), withHostname)}},
		{"a reserved name hides nothing from other stacks", "router", "api", "[10.0.1.1]", networks{in("edge", prod, withHostname)}},
		{"a hostname from a template takes no name of a service", "stage", "api", "[10.0.1.1]",
			networks{in("edge", prod, stacked("stage_agent", 3), member("t3", "stage_agent", 3, ready, "api"))}},
		{"services of one stack share an alias", "stage", "api", "[10.0.1.2 10.0.1.3]",
			networks{in("edge", prod, stage, stacked("stage_canary", 3, "api"))}},
		{"other stacks reach the oldest service", "router", "api", "[10.0.1.2]",
			networks{in("edge", stacked("prod_api", 3), stage)}},
		{"a full name wins over an alias", "router", "stage_api", "[10.0.1.2]",
			networks{in("a", stacked("prod_api", 1, "stage_api")), in("b", stage)}},
		{"the networks of the own stack come first", "stage", "api", "[10.0.1.3]",
			networks{in("router_net", stage), in("stage_net", stacked("stage_api", 3))}},
		{"then those of other stacks", "", "api", "[10.0.1.2]", networks{in("edge", prod), in("stage_net", stage)}},
		{"a network that a service leaves comes last", "stage", "api", "[10.0.1.3]", networks{
			in("a", stage, member("t1", "stage_api", 1, ready)),
			in("b", stacked("stage_api", 3), member("t1", "stage_api", 1, ready), member("t2", "stage_api", 2, ready)),
		}},
		{"then their names decide", "router", "api", "[10.0.1.2]", networks{in("a", stage), in("b", prod)}},
	} {
		asker := member("asker", "a removed service", 99, ready)
		asker.Stack = c.stack
		c.in[0].Members["asker"] = asker
		v := visible(c.in...)
		v.own = map[string]netip.Addr{v.ids[0]: netip.MustParseAddr("10.0.0.99")}
		for range 2 {
			if got := answer(v, c.name); !strings.HasPrefix(got, c.want) {
				t.Errorf("%s: %s is %s in %v, want %s", c.sentence, c.name, got, v.ids, c.want)
			}
			slices.Reverse(v.ids)
		}
	}
}

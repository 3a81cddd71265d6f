package swarmengine

import (
	"slices"
	"strings"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/multiengine/placement"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/swarm/manager/nodeinfo"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/node"
)

func TestDirectory_containsReachableEngines(t *testing.T) {
	web := &nodeinfo.Reserved{Memory: 5, Ports: []*swarmv1.PortConfig{{PublishedPort: 80, Protocol: swarmv1.PortConfig_UDP}}}
	all := []node.Machine{
		{ID: "a", Name: "n1", Addr: "10.0.0.1", Skep: true, EngineAPI: "full", Active: true, Reserved: web},
		{ID: "b", Name: "n2", Skep: true, EngineAPI: "none"},
		{ID: "c", Name: "n3"},
		{ID: "d", Name: "n4", Labels: map[string]string{skeplabel.Engine: "tcp://10.0.0.4:2376"}},
		{ID: "e", Name: "n5", Labels: map[string]string{skeplabel.Engine: "unix:///run/docker.sock"}},
		{ID: "f", Name: "n6", Labels: map[string]string{skeplabel.Engine: "10.0.0.4:2376"}},
	}
	var p directory
	addresses, others, _ := p.update(all)
	if want := []string{"10.0.0.4:2376", "node://a"}; !slices.Equal(addresses, want) || !others {
		t.Errorf("reached are %v, want %v", addresses, want)
	}
	for i, want := range []string{"--engine-api full", "--label-add skep.engine=tcp://HOST:PORT n3", "only tcp://HOST:PORT", "is that of node d, too"} {
		if gaps := p.warnings(); len(gaps) != 4 || !strings.Contains(gaps[i], want) {
			t.Errorf("no warning contains %q: %q", want, gaps)
		}
	}
	for id, want := range map[string]string{"a": "node://a", "b": "", "d": "10.0.0.4:2376", "f": ""} {
		if got, ok := p.addressOfNode(id); got != want || ok != (want != "") {
			t.Errorf("the address of node %s is %q, %v; want %q", id, got, ok, want)
		}
	}
	at := p.attributes("node://a")
	if at.IP != "10.0.0.1" || at.Unschedulable || at.Reserved.Memory != 5 || !slices.Equal(at.Reserved.Ports, []placement.Port{{First: 80, Last: 80, Protocol: "udp"}}) {
		t.Errorf("the first is at %+v", at)
	}
	if _, others, changed := p.update(all); others || len(changed) > 0 {
		t.Errorf("update without a change: got others = %v, changed = %v; want false and none", others, changed)
	}
	all[0].Active = false
	if _, others, changed := p.update(all); others || !slices.Equal(changed, []string{"node://a"}) || !p.attributes("node://a").Unschedulable {
		t.Errorf("a node was drained: %v, %v", others, changed)
	}
	if _, others, _ := p.update(nil); !others || p.attributes("node://a") != nil {
		t.Error("the directory still contains an engine that was removed")
	}
}

func TestReservations_reportOnlyChanges(t *testing.T) {
	b := new(reservations)
	nodes := map[string]string{"node://a": "a", "node://b": "b"}
	held := map[string]state.Resources{
		"node://a": {Memory: 7, Ports: []placement.Port{{First: 80, Last: 80, Protocol: "tcp"}, {Protocol: "tcp"}}},
		"node://b": {},
	}
	_, changed := b.Held()
	b.update(held, nodes)
	<-changed
	claims, changed := b.Held()
	a := claims["a"]
	if len(claims) != 1 || a.Memory != 7 || len(a.Ports) != 1 || a.Ports[0].GetPublishMode() != swarmv1.PortConfig_HOST {
		t.Fatalf("got the reservations %+v", claims)
	}
	b.update(held, nodes)
	select {
	case <-changed:
		t.Error("an unchanged state was reported as a change")
	default:
	}
	held["node://b"] = state.Resources{CPU: 1}
	b.update(held, nodes)
	<-changed
	if claims, _ := b.Held(); claims["a"] != a || claims["b"].CPU != 1 {
		t.Errorf("got the reservations %+v after an update", claims)
	}
	b.update(nil, nodes)
	if claims, _ := b.Held(); len(claims) != 0 {
		t.Errorf("got the reservations %+v, want none", claims)
	}
}

func TestDirectory_aHostnameDoesNotStandForAnotherNodesID(t *testing.T) {
	var p directory
	p.update([]node.Machine{{ID: "a", Name: "n1", Skep: true}, {ID: "b", Name: "a", Skep: true}})
	if a, b := p.attributes("node://a").Name, p.attributes("node://b").Name; a != "n1" || b != "b" {
		t.Errorf("the nodes are called %s and %s", a, b)
	}
}

func TestDirectory_followsThePluginsOfNodes(t *testing.T) {
	all := []node.Machine{{ID: "a", Name: "n1", Skep: true, EngineAPI: "full"}}
	var p directory
	p.update(all)
	all[0].Plugins = []*swarmv1.PluginDescription{
		{Type: "Log", Name: "loki"}, {Type: "Network", Name: "bridge"}, {Type: "Volume", Name: "local"},
	}
	_, _, changed := p.update(all)
	want := []state.Plugin{{Kind: state.LogPlugin, Name: "loki"}, {Kind: state.VolumePlugin, Name: "local"}}
	if got := p.attributes("node://a").Plugins; len(changed) != 1 || !slices.Equal(got, want) {
		t.Errorf("got %v, and changes of %v; want %v, and one change", got, changed, want)
	}
}

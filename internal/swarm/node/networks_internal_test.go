package node

import (
	"context"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func TestRunWhile_endsWhenTheAddressChanges(t *testing.T) {
	n := New(Config{})
	m := &membership{node: n, settings: &settings{Local: "10.0.0.1"}}
	begun, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		unchanged := func() bool { return m.dataPathAddress() == "10.0.0.1" }
		n.runWhile(t.Context(), unchanged, func(ctx context.Context) {
			close(begun)
			<-ctx.Done()
		})
	}()
	<-begun
	m.setSettings(&settings{Local: "10.0.0.1", Advertise: "10.0.0.1:2377"}) // the data path address stays the same
	select {
	case <-ended:
		t.Fatal("the function was cancelled without a change of the address")
	default:
	}
	m.setSettings(&settings{Local: "10.0.0.2"})
	<-ended
	if got := m.dataPathAddress(); got != "10.0.0.2" {
		t.Errorf("got the data path address %s, want 10.0.0.2", got)
	}
}

func TestTunnelSource_isAnAddressOfTheMachine(t *testing.T) {
	const public, unrouted = "203.0.113.7", "198.51.100.7"
	routes := map[string]string{public + ":2377": "10.0.0.5", "192.0.2.1:2377": "10.0.1.5"}
	managers := []*swarmv1.Peer{{Addr: "192.0.2.9:2377"}, {Addr: "192.0.2.1:2377"}}
	for name, c := range map[string]struct {
		set  settings
		want string
	}{
		"without NAT":                  {settings{Local: "10.0.2.5"}, "10.0.2.5"},
		"behind NAT":                   {settings{Local: public, Listen: "0.0.0.0:2377"}, "10.0.0.5"},
		"with a listen address":        {settings{Local: public, Listen: "10.0.2.5:2377"}, "10.0.2.5"},
		"with a private data path":     {settings{Local: public, DataPath: "10.0.2.5"}, "10.0.2.5"},
		"with only a public data path": {settings{Local: "10.0.2.5", Listen: "10.0.2.5:2377", DataPath: public}, "10.0.0.5"},
		"without a default route":      {settings{Local: unrouted}, "10.0.1.5"},
	} {
		c.set.Interfaces = map[string]string{"10.0.2.5": "eth2"}
		if got := c.set.tunnelSource(managers, func(to string) string { return routes[to] }); got != c.want {
			t.Errorf("%s: the tunnels send from %q, want %s", name, got, c.want)
		}
	}
}

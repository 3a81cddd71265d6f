package extension_test

import (
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
)

func TestPortConflictsOf_readsOnlyTheFirstValidOnes(t *testing.T) {
	engine := &swarmv1.EngineDescription{}
	for _, name := range []string{"", "70000/tcp program", "22/\x1b program", "22/tcp odd", "0/udp shared"} {
		engine.Plugins = append(engine.Plugins, &swarmv1.PluginDescription{Type: "Port conflict", Name: name})
	}
	want := extension.PortConflict{Protocol: "udp", Outcome: extension.PortShared}
	for want.Number = range uint16(100) {
		engine.Plugins = append(engine.Plugins, want.Plugin())
	}
	got := extension.PortConflictsOf(&swarmv1.NodeDescription{Engine: engine})
	want.Number = extension.MaxPortConflicts - 1
	if len(got) != extension.MaxPortConflicts || got[len(got)-1] != want {
		t.Errorf("got %v, want the ports up to %v", got, want)
	}
}

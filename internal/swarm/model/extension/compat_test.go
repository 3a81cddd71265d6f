package extension_test

import (
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/compat"
	"github.com/skep/skep/internal/lib/version"
	"github.com/skep/skep/internal/swarm/model/extension"
)

func TestIsTooOld_holdsForSkepBeforeThePreviousVersion(t *testing.T) {
	skep := extension.Capabilities{Skep: true}.Plugins()
	for name, c := range map[string]struct {
		label   string
		plugins []*swarmv1.PluginDescription
		want    bool
	}{
		"this version":                   {version.Version, skep, false},
		"the previous one":               {compat.Previous, skep, false},
		"a later one":                    {"10.0.0", skep, false},
		"0.4.0":                          {"0.4.0", skep, true},
		"0.1.0, without a label":         {"", []*swarmv1.PluginDescription{{Type: "Engine API", Name: "full"}}, true},
		"an engine":                      {"", []*swarmv1.PluginDescription{{Type: "Volume", Name: "local"}}, false},
		"an engine with a label of skep": {"0.4.0", []*swarmv1.PluginDescription{{Type: "Volume", Name: "local"}}, false},
		"a node that has not reported":   {"", nil, false},
	} {
		engine := &swarmv1.EngineDescription{Labels: map[string]string{"skep": c.label}, Plugins: c.plugins}
		if got := extension.IsTooOld(&swarmv1.Node{Description: &swarmv1.NodeDescription{Engine: engine}}); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

package doctor

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/network/pathprobe"
	"github.com/skep/skep/internal/swarm/node"
)

func TestDiagnose_tellsAMissingPublicAddressFromAFirewall(t *testing.T) {
	const public = "203.0.113.7"
	const private = "10.0.0.5"
	firewall := []finding.Check{finding.Path, finding.Path}
	for name, c := range map[string]struct {
		seen, tunnel string
		answered     int
		want         []finding.Check
	}{
		"it is missing":             {public, private, 0, []finding.Check{finding.Address}},
		"the private address works": {public, private, 9, nil},
		"it is advertised":          {public, public, 0, firewall},
		"a second interface":        {"10.0.1.5", private, 0, firewall},
	} {
		probing := func(peer string) *NodeFacts {
			path := pathprobe.Path{Kind: pathprobe.VXLAN, PeerID: peer, Sent: 9, Answered: c.answered}
			return &NodeFacts{State: node.Active, Survey: pathprobe.Survey{Paths: []pathprobe.Path{path}}}
		}
		plugins := slices.Concat(extension.Capabilities{Skep: true, Networks: true, TunnelAddress: c.tunnel}.Plugins(),
			extension.SubnetPlugins([]netip.Prefix{netip.MustParsePrefix("10.0.0.0/23")}))
		cloud := memberOf(&swarmv1.Node{
			Id: "cloud", Status: &swarmv1.NodeStatus{Addr: c.seen},
			Description: &swarmv1.NodeDescription{Engine: &swarmv1.EngineDescription{Plugins: plugins}},
		})
		cloud.Facts = probing("office")
		var got []finding.Check
		for _, f := range Diagnose(Facts{Nodes: []Member{cloud, {ID: "office", Facts: probing("cloud")}}}).Findings {
			got = append(got, f.Check)
			if f.Check == finding.Address && !strings.Contains(f.Remedy, `"advertise-addr": "`+public) {
				t.Errorf("%s: got the remedy %q", name, f.Remedy)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got findings about %v, want %v", name, got, c.want)
		}
	}
}

package network

import (
	"strings"
	"testing"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/network/driver"
	"github.com/skep/skep/internal/swarm/network/networkclient"
)

func TestRepairIngress_warnsWhileANodeWithPortsHasNoAddress(t *testing.T) {
	findings := new(finding.Set)
	p := &DataPlane{node: "new", cfg: Config{Findings: findings}}
	full := &networkclient.Network{
		Settings: &skepv1.NetworkSettings{Ingress: true, Subnets: []string{"10.0.0.0/28"}},
		Services: map[string]*skepv1.Balanced{"web": {}},
	}
	p.joinIngress("ingress", full)
	if got := findings.List(); len(got) != 0 {
		t.Errorf("got %v at once, although the address may be on its way", got)
	}
	p.repairIngress()
	if got := findings.List(); len(got) != 1 || !strings.Contains(got[0].Cause, "10.0.0.0/28 has no free address") {
		t.Errorf("got %v, want a warning about the subnet", got)
	}
	full.Services = nil
	p.joinIngress("ingress", full)
	p.repairIngress()
	if got := findings.List(); len(got) != 0 {
		t.Errorf("got %v without a published port", got)
	}
}

func TestRepairIngress_reportsAnInvalidMTU(t *testing.T) {
	findings := new(finding.Set)
	p := &DataPlane{node: "new", cfg: Config{Findings: findings}}
	n := &networkclient.Network{
		Settings: &skepv1.NetworkSettings{Ingress: true, Options: map[string]string{driver.OptionMTU: "big"}},
		Services: map[string]*skepv1.Balanced{"web": {}},
	}
	p.joinIngress("ingress", n)
	p.repairIngress()
	if got := findings.List(); len(got) != 2 || !strings.Contains(got[1].Cause, "MTU of the ingress network") {
		t.Errorf("got %v, want findings about the address and the MTU", got)
	}
}

package network

import (
	"log/slog"
	"strings"
	"testing"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/swarm/finding"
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

func TestJoinIngress_logsAnInvalidMTUOnce(t *testing.T) {
	var log strings.Builder
	p := &DataPlane{node: "new", log: slog.New(slog.NewTextHandler(&log, nil))}
	n := &networkclient.Network{
		Settings: &skepv1.NetworkSettings{Ingress: true, Options: map[string]string{driver.OptionMTU: "big"}},
		Services: map[string]*skepv1.Balanced{"web": {}},
	}
	p.joinIngress("ingress", n)
	p.joinIngress("ingress", n)
	if got := strings.Count(log.String(), "ignoring the MTU of the ingress network"); got != 1 {
		t.Errorf("got %d such lines, want 1: %s", got, &log)
	}
}

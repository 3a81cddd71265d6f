//go:build linux

package network_test

import (
	"fmt"
	"strings"
	"testing"
)

func TestFirewall_rulesReturnAfterAReloadAndGoWithTheSwarm(t *testing.T) {
	s := newCluster(t, 1, 1)
	n := s.nodes[0]
	n.docker("network", "create", "-d", "overlay", "--opt", "encrypted", "private").ok(t)
	n.docker(serviceLine("web", false, []string{"serve"}, "--network", "private", "--publish", "8080:80")...).ok(t)
	waitFor := func(want string, command func() result) {
		t.Helper()
		eventually(t, func() error {
			if r := command(); !strings.Contains(r.out, want) {
				return fmt.Errorf("want %q: %s", want, r)
			}
			return nil
		})
	}
	s.awaitKernelForwarding(t, n.addr)
	ingressLink := func() result { return n.shell("ip -4 address show skep0") }
	waitFor("inet ", ingressLink)
	if strings.Contains(n.shell("iptables -S FORWARD").ok(t), "DOCKER-FORWARD") { // from Docker Engine 28 on
		n.shell("iptables -I FORWARD -j DOCKER-FORWARD").ok(t)
		s.awaitKernelForwarding(t, n.addr)
	}
	n.shell("ip link delete skep0").ok(t)
	for _, reload := range []string{
		"nft flush chain ip skep prerouting", "nft flush table inet skep-wire", "iptables -F", "nft flush ruleset",
	} {
		n.shell(reload).ok(t)
		waitFor("drop", func() result { return n.shell("nft list chain inet skep-wire arriving") })
		waitFor("skep", func() result { return n.shell("iptables -S FORWARD") })
		s.awaitKernelForwarding(t, n.addr)
	}
	awaitOutput(t, "removed the engine's firewall rules", n.docker, "info", "--format", "{{.Warnings}}")
	waitFor("inet ", ingressLink)

	n.docker("swarm", "leave", "--force").ok(t)
	waitFor("nothing left", func() result {
		return n.shell("{ nft list tables; iptables -S FORWARD; ip -brief link; } | grep skep || echo nothing left")
	})
}

// awaitKernelForwarding waits until the task behind port 8080 of a node sees the client's address. In the first
// seconds after its start, skep forwards connections itself, and has no rules for them.
func (s *testCluster) awaitKernelForwarding(t *testing.T, addr string) {
	t.Helper()
	client := s.lanAddress(t)
	eventually(t, func() error {
		if r := s.fromClient("get", "http://"+addr+":8080/client"); r.out != client {
			return fmt.Errorf("want %s: %s", client, r)
		}
		return nil
	})
}

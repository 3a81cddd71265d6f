//go:build linux

package network_test

import (
	"fmt"
	"strings"
	"testing"
)

func TestFirewall_rulesReturnAfterAReloadAndGoWithTheSwarm(t *testing.T) {
	s := newCluster(t, 1, 1)
	n, client := s.nodes[0], s.lanAddress(t)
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
	for _, reload := range []string{
		"nft flush chain ip skep prerouting", "nft flush table inet skep-wire", "iptables -F", "nft flush ruleset",
	} {
		n.shell(reload).ok(t)
		waitFor("drop", func() result { return n.shell("nft list chain inet skep-wire arriving") })
		waitFor("skep", func() result { return n.shell("iptables -S FORWARD") })
		waitFor(client, func() result { return s.fromClient("get", "http://"+n.addr+":8080/client") })
	}
	waitFor("removed the engine's firewall rules", func() result { return n.docker("info", "--format", "{{.Warnings}}") })

	n.docker("swarm", "leave", "--force").ok(t)
	waitFor("nothing left", func() result {
		return n.shell("{ nft list tables; iptables -S FORWARD; ip link; } | grep skep || echo nothing left")
	})
}

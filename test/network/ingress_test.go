//go:build linux

package network_test

import (
	"strings"
	"testing"
)

func TestIngress_worksWithAnInvalidMTUAndAfterItsRouteWasReplaced(t *testing.T) {
	const invalidMTU = "--opt=com.docker.network.driver.mtu=big"
	s := newCluster(t, 2, 1)
	n, worker := s.nodes[0], s.nodes[1]
	n.docker("network", "create", "-d", "overlay", invalidMTU, "net").wantError(t, "no MTU between 576 and 65535")
	n.shell("echo y | docker -H " + n.DaemonHost + " network rm ingress").ok(t)
	n.docker("network", "create", "-d", "overlay", "--ingress", invalidMTU, "ingress").ok(t)
	flags := []string{"--publish", "8080:80", "--constraint", "node.role==worker"}
	n.docker(serviceLine("web", false, []string{"serve"}, flags...)...).ok(t)
	awaitOutput(t, "hello from web.1", s.fromClient, "get", "http://"+n.addr+":8080/")

	peer, _, _ := strings.Cut(n.shell("ip -4 route show dev skep0").ok(t), " ")
	n.shell("ip route replace " + peer + " via " + worker.addr).ok(t)
	shell := func(args ...string) result { return n.shell(strings.Join(args, " ")) }
	awaitOutput(t, "dev skep0", shell, "ip route get", peer)
	awaitOutput(t, "hello from web.1", s.fromClient, "get", "http://"+n.addr+":8080/")
}

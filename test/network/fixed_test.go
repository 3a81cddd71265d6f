//go:build linux

package network_test

import (
	"fmt"
	"net"
	"strings"
	"testing"
)

func (w networkTest) fixedAddresses(t *testing.T) {
	w.network(t, "fixed", "--ipv6", "--subnet", "fd77:2::/64", "--subnet", "10.79.0.0/24", "--attachable")
	client, server := w.nodes[0], w.nodes[1]
	client.container(t, "caller", "--network", "fixed")
	name := server.containerName("pinned")
	t.Cleanup(func() { server.engine("rm", "-f", name) })
	reachable := func() error {
		const format = "{{with .NetworkSettings.Networks.fixed}}{{.IPAddress}} {{.GlobalIPv6Address}}{{end}}"
		own := strings.Fields(server.engine("inspect", "-f", format, name).ok(t))
		rows, err := client.resolve("caller", 1, name)
		if err != nil {
			return err
		}
		if got := rows[name].addresses; len(own) != 2 || !sameElements(got, own) {
			return fmt.Errorf("the name resolves to %v, and the container has %v", got, own)
		}
		// In a new container, since a neighbor cache may have the former MAC address of the IPv6 address.
		return client.docker("run", "--rm", "-e", "constraint:node=="+client.Name, "--network", "fixed",
			image, "tiny", "get", "http://"+net.JoinHostPort(own[1], "80")+"/client").asError()
	}
	// Each case needs the addresses that the one before has released.
	for _, flags := range []string{"--ip 10.79.0.99", "--ip 10.79.0.99 --ip6 fd77:2::99", "--ip6 fd77:2::99"} {
		run := "run -d --name " + name + " -e constraint:node==" + server.Name + " --network fixed " + flags
		server.docker(strings.Fields(run + " " + image + " tiny serve :80")...).ok(t)
		eventually(t, reachable)
		server.docker("restart", "-t", "0", name).ok(t)
		eventually(t, reachable)
		server.docker("network", "disconnect", "fixed", name).ok(t)
		server.docker(strings.Fields("network connect " + flags + " fixed " + name)...).ok(t)
		eventually(t, reachable)
		server.docker("rm", "-f", name).ok(t)
	}
}

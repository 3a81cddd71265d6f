//go:build linux

package network_test

import (
	"fmt"
	"strings"
	"testing"
)

func (w networkTest) severalSubnets(t *testing.T) {
	// Each subnet has one address: for the service, its task and a container. IPv6 gets a subnet by itself.
	w.network(t, "parts", "--subnet", "10.79.0.0/30", "--subnet", "10.79.1.0/30", "--subnet", "10.79.2.0/30",
		"--ipv6", "--attachable")
	w.service(t, "first", "--network", "parts", "--constraint", "node.hostname==n1")
	n := w.nodes[1]
	n.container(t, "second", "--network", "parts")
	eventually(t, func() error {
		rows, err := n.resolve("second", 2, "first")
		if row := rows["first"]; err != nil || len(row.tasks) != 2 || len(row.answers) != 1 || len(row.taskAnswers) != 1 {
			return fmt.Errorf("want answers from the service, and from two addresses of its task: %+v, %v", row, err)
		}
		return nil
	})
}

func (w networkTest) disconnected(t *testing.T) {
	w.service(t, "cut", "--network", "webnet", "--constraint", "node.hostname==n1")
	n := w.nodes[0]
	id := strings.TrimSpace(n.engine("ps", "-q", "--filter", "name=cut.1").ok(t))
	n.engine("network", "disconnect", "webnet", id).ok(t)
	eventually(t, func() error {
		listed := n.docker("service", "ps", "--no-trunc", "cut")
		if !strings.Contains(listed.out, "was disconnected from the network webnet") {
			return fmt.Errorf("the task has not failed: %s", listed)
		}
		return n.in("probe", "get", "http://cut/").asError()
	})
}

//go:build linux

package network_test

import (
	"fmt"
	"os/exec"
	"testing"

	"github.com/skep/skep/internal/lab/labtest"
)

func (w networkTest) encrypted(t *testing.T) {
	here, there := w.nodes[1], w.nodes[2]
	w.network(t, "secret", "--opt", "encrypted", "--attachable")
	w.service(t, "safe", "--network", "secret", "--constraint", "node.hostname=="+there.Name)
	here.container(t, "spy", "--network", "secret")
	asks := func() error { return here.in("spy", "get", "http://safe/").asError() }
	eventually(t, asks)
	here.in("spy", "get", "http://safe/").wantOutput(t, "hello from safe.")
	// The tests of internal/swarm/network/wireguard check that nothing is sent in clear
	// text. This test takes the encrypted interface down.
	here.shell("ip link set skep-wire down").ok(t)
	eventually(t, asks)
}

func (w networkTest) containerNames(t *testing.T) {
	first, last := w.nodes[0], w.nodes[len(w.nodes)-1]
	name := first.containerName("desk")
	first.docker("run", "-d", "--name", name, "--network", "webnet", "--network-alias", "reception", "--hostname", "bell", "-e", "constraint:node=="+first.Name,
		"--network-alias", "WEB", "--network-alias", "tasks.web", "--network-alias", "site.webnet",
		image, "tiny", "serve").ok(t)
	t.Cleanup(func() { first.engine("rm", "-f", name) })
	for _, called := range []string{name, "reception", "bell"} {
		eventually(t, func() error { return last.in("probe", "get", "http://"+called+"/").asError() })
	}
	// The container's other aliases are names of a service, which keeps them.
	rows, err := last.resolve("probe", 1, "web", "site.webnet")
	if err != nil {
		t.Fatal(err)
	}
	for called, row := range rows {
		if !sameElements(row.addresses, rows["web"].addresses) || len(row.addresses) != 1 {
			t.Errorf("%s is %+v, want the service's virtual address", called, row)
		}
	}
	if tasks := rows["web"].tasks; len(tasks) != 2 {
		t.Errorf("tasks.web is %v, want the two tasks", tasks)
	}
	old, name := name, first.containerName("office")
	first.engine("rename", old, name).ok(t)
	eventually(t, func() error { return last.in("probe", "get", "http://"+name+"/").asError() })
	first.engine("rm", "-f", name).ok(t)
	eventually(t, func() error {
		if r := last.in("probe", "lookup", name); r.out != "unknown" {
			return fmt.Errorf("the name still resolves: %s", r)
		}
		return nil
	})
}

func (w networkTest) doctor(t *testing.T) {
	exe, n := labtest.Binary(t), w.nodes[2]
	ask := func(more ...string) result {
		args := append([]string{"net", "doctor", "-H", w.currentManager().DaemonHost, "--node", n.Name}, more...)
		return run(fmt.Sprint("$ skep ", args), exec.Command(exe, args...))
	}
	ask().wantOutput(t, "webnet")
	const inside = "nsenter --net=/run/skep/network/netns ip "
	// The tunnel of a network that an earlier step removed may go by itself meanwhile.
	n.shell("for link in $(" + inside + "-o link | grep -o 'vx[0-9]*'); do " + inside + "link del $link || true; done").ok(t)
	ask().wantError(t, "problems found")
	ask("--mend")
	eventually(t, func() error { return ask().asError() })
	w.nodes[1].in("probe", "get", "http://web/").wantOutput(t, "hello from web.")
}

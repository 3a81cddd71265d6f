//go:build linux

package virtualengine

import (
	"testing"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/testing/longtest"
)

// A manager must reschedule containers of an engine that failed while the
// manager was down, although that engine does not answer. The policy of one of
// them is a label.
func TestReschedule_afterAnEngineFailedWhileTheManagerWasDown(t *testing.T) {
	longtest.Only(t) // the usual run has this in test/upgrade
	u := newUser(t)
	u.run("--name", "byenv", "-e", "reschedule:on-node-failure", "-e", "constraint:node==~n3", tiny, "tiny", "sleep")
	u.run("--name", "bylabel", "--label", `com.docker.swarm.reschedule-policies=["on-node-failure"]`, "--label", `com.docker.swarm.constraints=["node==~n3"]`, tiny, "tiny", "sleep")
	u.run("--name", "stays", "-e", "constraint:node==~n3", tiny, "tiny", "sleep")
	for _, name := range []string{"byenv", "bylabel", "stays"} {
		equal(t, "node of "+name, u.nodeOf(name), "n3")
	}
	swarmID := u.inspect(`{{index .Config.Labels "com.docker.swarm.id"}}`, "bylabel")
	if err := u.mgr.cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	<-u.mgr.done
	u.do((*lab.Lab).Crash, "n3")
	if err := u.mgr.start(); err != nil {
		t.Fatal(err)
	}
	u.waitForNode("byenv", "n1", "n2")
	u.waitForNode("bylabel", "n1", "n2")
	equal(t, "swarm ID", u.inspect(`{{index .Config.Labels "com.docker.swarm.id"}}`, "bylabel"), swarmID)
	for _, node := range []string{"n1", "n2"} {
		equal(t, "containers without a reschedule policy on "+node, u.onEngine(node).output("ps", "-aq", "--filter", "name=stays"), "")
	}
	u.do((*lab.Lab).Start, "n3")
	u.awaitEngines(machines)
}

//go:build linux

package network_test

import (
	"fmt"
	"testing"
)

// startOfEndedTask does what backup tools do: it stops the containers of tasks, and starts them again.
func (w networkTest) startOfEndedTask(t *testing.T) {
	manager := w.currentManager()
	for _, n := range w.nodes[:2] { // the manager and a worker
		service := "once-" + n.Name
		w.service(t, service, "--restart-condition", "none", "--constraint", "node.hostname=="+n.Name)
		id := n.engine("ps", "--quiet", "--filter", "name="+service).ok(t)
		manager.docker("start", id).ok(t) // it runs, so nothing happens
		manager.docker("restart", id).wantError(t, "a restart would end the task")

		manager.docker("pause", id).ok(t)
		eventually(t, func() error { return w.doctorSays(t, "These tasks are paused: "+service) })
		manager.docker("unpause", id).ok(t)

		manager.docker("stop", id).ok(t)
		for _, through := range []*node{manager, n} {
			through.docker("start", id).wantError(t, "docker service update --force "+service)
		}
		eventually(t, func() error {
			if running, err := w.tasks(service); err != nil || len(running) > 0 {
				return fmt.Errorf("the task has not ended: %v, %v", running, err)
			}
			return nil
		})
		n.engine("start", id).ok(t)
		eventually(t, func() error { return w.doctorSays(t, "started again after its task had ended (container: "+id) })
	}
}

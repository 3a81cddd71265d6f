package plan_test

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/model/extension"
)

func TestNew_startsAStoppedService(t *testing.T) {
	type states = []swarm.TaskState // one for each slot
	for _, c := range []struct {
		keys                       string
		states                     states
		starts, startsAfterUpgrade bool
	}{
		{"restart: 'no'", states{"running"}, false, false},
		{"restart: 'no'", states{"shutdown"}, true, true},
		{"restart: 'no'", states{"failed"}, true, true},
		{"restart: 'no'", states{"complete"}, false, false},
		{"restart: 'no', ports: ['80:80']", states{"complete"}, true, false},
		{"restart: 'no', scale: 2", states{"running", "failed"}, true, false},
		{"restart: on-failure", states{"complete"}, true, false},
		{"restart: 'on-failure:2'", states{"failed"}, true, true},
		{"restart: always", states{"failed"}, false, false},
		{"restart: on-failure, deploy: {mode: replicated-job}", states{"complete"}, false, false},
	} {
		for wasSkep, want := range map[bool]bool{true: c.starts, false: c.startsAfterUpgrade} {
			w := newWorld(t)
			w.Skep = wasSkep
			w.deploy(web(c.keys))
			w.Skep = true
			for i, state := range c.states {
				status := swarm.TaskStatus{State: state}
				w.Tasks = append(w.Tasks, extension.Task{Task: swarm.Task{ID: string(state), ServiceID: "shop_web", Slot: i + 1, Status: status}})
			}
			s := w.want(web(c.keys)).Services[0]
			if s.Restart != want || (s.Spec.TaskTemplate.ForceUpdate > 0) != want {
				t.Errorf("%s with %s, upgraded %t: restarts %t", c.keys, c.states, !wasSkep, s.Restart)
			}
		}
	}
}

func TestNew_refusesAnAddressThatATaskWouldNotGet(t *testing.T) {
	w := newWorld(t)
	w.Skep = true
	file := func(address, driver string) string {
		return "services: {db: {image: a, networks: {n: {ipv4_address: 10.9.0.2}}}, " +
			"web: {image: a, networks: {n: {ipv4_address: " + address + "}}}}\n" +
			"networks: {n: {driver: " + driver + ", ipam: {config: [subnet: 10.9.0.0/24]}}}"
	}
	w.want(file("10.9.0.3", "bridge"), "create service shop_web")
	w.want(file("10.9.0.2", "bridge"), "is the address of shop_db")
	w.want(file("10.9.0.1", "bridge"), "is the address of the gateway")
	w.want(file("10.8.0.3", "bridge"), "is in no subnet")
	w.want(file("10.9.0.3", "macvlan"), "needs an overlay")
}

func TestNew_refusesIPv6ForADeployer(t *testing.T) {
	w := newWorld(t)
	w.User = &access.User{Name: "ci", Role: access.Deployer, Stacks: []string{"shop"}}
	w.want(web("networks: [a]")+"\nnetworks: {a: {enable_ipv6: true}}", "refused", "EnableIPv6")
}

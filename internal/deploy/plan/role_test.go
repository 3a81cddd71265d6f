package plan_test

import (
	"testing"

	"github.com/skep/skep/internal/swarm/access"
)

func TestNew_refusesWhatTheRoleWould(t *testing.T) {
	const bind = "volumes: ['/etc:/host']"
	ci := &access.User{Name: "ci", Role: access.Deployer, Stacks: []string{"shop"}, Ports: []access.PortRange{{First: 80, Last: 80}}}
	w := newWorld(t)
	w.User = ci
	for file, want := range map[string]string{
		web("ports: ['80:80'], volumes: ['data:/data']") + "\nvolumes: {data: {}}": "create service shop_web",

		web("secrets: [a]") + "\nsecrets: {a: {external: true}}":   "com.docker.stack.namespace=shop shop_a FILE",
		web("networks: [a]") + "\nnetworks: {a: {external: true}}": "the grant lacks it",

		web(bind):               "refused: service shop_web: user ci with the role deployer may not use the type bind",
		web("ports: ['22:80']"): "may not publish the port 22",
		web("privileged: true"): "may not use privileged (the label skep.run)",
		web("security_opt: ['no-new-privileges:true']"):                                   "create service shop_web",
		web("networks: [a]") + "\nnetworks: {a: {ipam: {config: [subnet: 10.9.0.0/24]}}}": "network shop_a: user ci",
	} {
		w.want(file, want)
	}

	w.want(web("networks: [a]")+"\nnetworks: {a: {enable_ipv6: true}}", "EnableIPv6")
	w.want(web("shm_size: 1g, cpu_shares: 512, cpuset: '0'"), "create service shop_web")
	w.want(web("shm_size: 1g, pid: host"), "may not use pid (")

	w = newWorld(t).deploy(web(bind))
	w.User = ci
	w.want(web(bind), "keep service shop_web")
	w.want(web("scale: 2"), "refused: only an admin can change service shop_web as it is now")

	w.User = &access.User{Name: "ci", Role: access.Deployer, Stacks: []string{"blog"}}
	w.want(web("scale: 2"), "may not deploy the stack shop, only blog")
}

//go:build linux

package deploy_test

import (
	"strings"
	"testing"
)

// selfFile has a service that listens on its own name, and is healthy if that is on port 80.
const selfFile = `
services:
  web:
    image: tiny:1
    command: tiny serve web:${PORT}
    container_name: www
    healthcheck: {test: [CMD, tiny, get, "http://www"], interval: 2s, retries: 3, start_period: 1s}
    deploy: {update_config: {failure_action: "${ACTION:-pause}", monitor: 1s}}
`

func testHealth(t *testing.T, s *swarm) {
	p := s.newProject(t, "health")
	p.write(t, "compose.yaml", selfFile)
	t.Cleanup(func() {
		if t.Failed() { // the times of the checks show whether the engine has gone on with them
			const format = "{{.Name}} {{json .State.Health}}"
			ids := strings.Fields(p.docker(t, "ps", "--quiet", "--filter", p.inStack()))
			t.Log(p.docker(t, append([]string{"container", "inspect", "--format", format}, ids...)...))
		}
	})
	p.env = []string{"PORT=81"}
	p.deploy(t, failed, "--timeout", "10s")
	eventually(t, func() error {
		return contains(p.docker(t, "service", "ps", "--no-trunc", "health_web"), "has not passed yet", "refused")
	})
	slow := p.taskIDs(t)
	p.docker(t, "exec", "-d", "health_web.1."+slow[0], "tiny", "serve", "web:80")
	p.deploy(t, succeeded)
	wantSame(t, "tasks after a slow start", p.taskIDs(t), slow)

	// The old task must not answer the checks of these releases.
	p.env = []string{"PORT=82"}
	must(t, contains(p.deploy(t, failed), "start_period", "refused"))
	p.env = []string{"PORT=83"}
	must(t, contains(p.deploy(t, failed, "--rollback"), "the stack was rolled back"))
	wantSame(t, "tasks after the rollback", p.running(t, "health_web"), slow)
	p.env = []string{"PORT=84", "ACTION=rollback"}
	must(t, contains(p.deploy(t, failed), "the swarm rolls it back", "serving on web:84"))

	p.env = []string{"PORT=80"}
	p.deploy(t, succeeded)
	p.docker(t, "stack", "rm", p.name)
}

// fixedFile asks for the first free addresses, for the service that is created last.
const fixedFile = `
services:
  client: {image: "tiny:1", command: tiny sleep}
  server:
    image: tiny:1
    command: tiny serve 172.29.7.2:80
    expose: [80]
    restart: on-failure
    depends_on: [client]
    networks: {default: {ipv4_address: 172.29.7.2, ipv6_address: "fd29:7::2"}}
networks:
  default:
    driver: bridge
    driver_opts: {com.docker.network.bridge.name: br-fixed}
    enable_ipv6: true
    ipam: {config: [subnet: 172.29.7.0/24, subnet: "fd29:7::/64"]}
`

func testFixedAddress(t *testing.T, s *swarm) {
	p := s.newProject(t, "fixed")
	p.write(t, "compose.yaml", fixedFile)
	p.deploy(t, succeeded)
	p.wantOutput(t, "fixed_client", "hello from", "get", "http://172.29.7.2")
	p.wantNoChange(t)

	p.edit(t, "compose.yaml", "172.29.7.2:80", ":80")
	p.deploy(t, succeeded)
	p.wantOutput(t, "fixed_client", "hello from", "get", "http://172.29.7.2", "http://[fd29:7::2]")

	p.docker(t, "stop", "fixed_server.1."+p.running(t, "fixed_server")[0])
	eventually(t, func() error {
		out, _ := p.command(t, p.Exe, "doctor").CombinedOutput() // other stacks may have faults
		return contains(string(out), "fixed_server has exited with 0")
	})
	must(t, contains(p.deploy(t, succeeded), "a replica has stopped"))
	p.wantOutput(t, "fixed_client", "hello from", "get", "http://172.29.7.2")
	p.docker(t, "stack", "rm", p.name)
}

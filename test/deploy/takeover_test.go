//go:build linux

package deploy_test

import (
	"strings"
	"testing"

	"github.com/skep/skep/internal/testing/longtest"
	"github.com/skep/skep/test/registry"
)

const (
	withLogin = "--with-registry-auth"
	apiPort   = 8081 // of testdata/stack
)

func testTakeover(t *testing.T, s *swarm) {
	s.push(t, "api", "one")
	s.push(t, "store", "one")
	p := s.copyProject(t, "old", "stack")
	p.stackDeploy(t)
	p.wantTakeover(t)

	store := p.running(t, "old_store")
	before := p.service(t, "old_api").Spec.TaskTemplate.ContainerSpec.Image
	s.push(t, "api", "two")
	planned := p.plan(t, withLogin)
	planned.wantRestarts(t, "old_api")
	from, to := planned.field(t, "old_api", "Image")
	if from != before || to == from {
		t.Errorf("the image changes from %s to %s, and the service has %s", from, to, before)
	}
	p.deploy(t, succeeded, withLogin)
	container := "old_api.1." + p.running(t, "old_api")[0]
	if release := p.docker(t, "inspect", "--format", "{{.Config.Labels.release}}", container); release != "two" {
		t.Errorf("%s runs the release %q, want two", container, release)
	}
	must(t, p.request(t.Context(), s.Lab.Machines()[0], apiPort))
	wantSame(t, "tasks of the other service", p.running(t, "old_store"), store)
	p.docker(t, "stack", "rm", p.name)
}

// stackDeploy deploys testdata/stack with docker stack deploy, and waits for its tasks.
func (p *project) stackDeploy(t *testing.T) {
	t.Helper()
	p.run(t, succeeded, p.CLI.Path, "stack", "deploy", withLogin, "--compose-file", "compose.yaml", p.name)
	p.waitUntilRunning(t, 2)
	must(t, contains(p.service(t, p.name+"_api").Spec.TaskTemplate.ContainerSpec.Image, ":1@sha256:"))
}

// wantTakeover checks that skep deploy neither plans nor causes a restart, and then finds nothing to change.
func (p *project) wantTakeover(t *testing.T) {
	t.Helper()
	tasks := p.taskIDs(t)
	// The label makes skep send an update, which the managers must not take for a change of the tasks.
	p.edit(t, "compose.yaml", "update_config:", "labels: {owner: skep}\n      update_config:")
	if out := p.deploy(t, succeeded, withLogin); strings.Contains(out, "restarts") {
		t.Error("the plan has a restart")
	}
	if labels := p.service(t, p.name+"_api").Spec.Labels; labels["owner"] != "skep" {
		t.Errorf("the service has the labels %v, want owner=skep", labels)
	}
	p.wantNoChange(t, withLogin)
	wantSame(t, "tasks after the takeover", p.taskIDs(t), tasks)
}

// TestDeploy_onDockersSwarm uses one engine in Docker's own swarm mode.
func TestDeploy_onDockersSwarm(t *testing.T) {
	longtest.Only(t)
	s := newEngines(t, 1)
	n1 := s.Lab.Machines()[0]
	s.docker(t, "swarm", "init", "--advertise-addr", n1.Addr.String())
	for _, repository := range []string{"api", "store"} {
		s.push(t, repository, "one")
		s.docker(t, "pull", registry.Host+"/"+repository+":1") // the lab's engines do not pull for tasks
	}
	newStack := func(t *testing.T, name string) *project {
		p := s.copyProject(t, name, "stack")
		// Docker's ingress and virtual addresses need IPVS, which not every kernel has.
		p.env = []string{"PORT_MODE=host"}
		for _, key := range []string{"resources:", "restart_policy:"} {
			p.edit(t, "compose.yaml", key, "endpoint_mode: dnsrr\n      "+key)
		}
		return p
	}

	t.Run("a stack is deployed and gets a new secret", func(t *testing.T) {
		p := newStack(t, "new")
		p.deploy(t, succeeded, withLogin)
		must(t, p.request(t.Context(), n1, apiPort))
		p.wantNoChange(t, withLogin)
		for _, command := range []string{"history", "rollback"} {
			must(t, contains(p.run(t, failed, p.Exe, command), "keeps no history"))
		}

		store := p.running(t, "new_store")
		p.write(t, "password.txt", "second password\n")
		p.plan(t, withLogin).wantRestarts(t, "new_api")
		p.deploy(t, succeeded, withLogin)
		p.wantOutput(t, "new_api", "second password\nhello", "cat", "/run/secrets/password", "/greeting")
		wantSame(t, "tasks of the other service", p.running(t, "new_store"), store)
		p.wantNoChange(t, withLogin)
	})
	t.Run("a stack of docker stack deploy is taken over", func(t *testing.T) {
		p := newStack(t, "old")
		p.edit(t, "compose.yaml", "8081", "8082")
		// Docker does not reveal the data of a secret, so one of the stack's own would be replaced.
		p.docker(t, "secret", "create", "password", "testdata/stack/password.txt")
		p.edit(t, "compose.yaml", "file: password.txt", "external: true")
		p.stackDeploy(t)
		p.wantTakeover(t)
	})
	t.Run("keys that need skep are refused by name", func(t *testing.T) {
		p := newStack(t, "refused")
		p.edit(t, "compose.yaml", "published: 8081", "published: 8083\n        host_ip: 127.0.0.1")
		p.edit(t, "compose.yaml", "command: tiny sleep", "command: tiny sleep\n    shm_size: 128m")
		must(t, contains(p.deploy(t, failed, withLogin),
			"compose.yaml: service api: ports.host_ip: this needs a swarm of skep",
			"compose.yaml: service store: shm_size: this needs a swarm of skep"))
		for _, kind := range []string{"service", "network", "secret", "config"} {
			if made := p.docker(t, kind, "ls", "-q", "--filter", p.inStack()); made != "" {
				t.Errorf("the refused deploy has created the %s %s", kind, made)
			}
		}
	})
}

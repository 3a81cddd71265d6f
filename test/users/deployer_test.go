//go:build linux

package users_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/skep/skep/test/users/usertest"
)

const inShop = "--label=com.docker.stack.namespace=shop"

func (s *swarm) testNoWayBack(t *testing.T, ci *usertest.User) {
	s.docker(t, s.n1, "service", "create", "-q", "--name", "shop_agent", inShop, "--update-monitor", "1s",
		"--mount", "type=bind,src=/etc,dst=/host,ro", image, "/bin/tiny", "stay")
	defer s.docker(t, s.n1, "service", "rm", "shop_agent")
	s.docker(t, s.n1, "service", "update", "-d", "--mount-rm", "/host", "--entrypoint", "/missing",
		"--update-monitor", "1m", "shop_agent")
	eventually(t, func() error {
		status := s.docker(t, s.n1, "service", "inspect", "-f", "{{json .UpdateStatus}}", "shop_agent")
		if !strings.Contains(status, `"paused"`) {
			return fmt.Errorf("the update has the status %s", status)
		}
		return nil
	})
	_, err := ci.Docker("service", "rollback", "-d", "shop_agent")
	mustFail(t, err, "this would allow a rollback")
	_, err = ci.Docker("service", "update", "-d", "--update-failure-action", "continue", "--env-add", "A=b", "shop_agent")
	must(t, err)
	if out := s.docker(t, s.n1, "service", "inspect", "shop_agent"); strings.Contains(out, "/host") {
		t.Errorf("the service can still return to the bind mount:\n%s", out)
	}
}

func (*swarm) testTemplates(t *testing.T, ci *usertest.User) {
	args := []string{"service", "create", "-d", "--name", "shop_loops", inShop}
	for i := range 60 {
		args = append(args, fmt.Sprintf("--mount=src=shop_%d{{range 100}}{{end}},dst=/%[1]d", i))
	}
	_, err := ci.Docker(append(args, image, "/bin/tiny", "stay")...)
	mustFail(t, err, "too much time or memory")
}

func (s *swarm) testNames(t *testing.T, _ *usertest.User) {
	s.docker(t, s.n1, "network", "create", "-d", "overlay", "proxy")
	blog := s.n1.admin.Add(t, "blog", "--role", "deployer", "--stack", "blog", "--network", "proxy")
	defer s.n1.user(t, "rm", "blog")
	create := func(alias string) error {
		_, err := blog.Docker("service", "create", "-d", "--name", "blog_web", "--replicas", "0",
			"--label=com.docker.stack.namespace=blog", "--network", "name=proxy,alias="+alias, image)
		return err
	}
	mustFail(t, create("shop_web"), "belong to the stack shop")
	must(t, create("web"))
	s.docker(t, s.n1, "service", "rm", "blog_web")
}

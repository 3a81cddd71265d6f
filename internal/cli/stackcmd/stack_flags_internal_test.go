package stackcmd

import (
	"errors"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/deploy/composefile"
	"github.com/skep/skep/internal/deploy/composefile/composetest"
	"github.com/skep/skep/internal/deploy/stack"
	"github.com/skep/skep/internal/skepclient"
)

func TestService_neverTakesAShortNameForAnotherService(t *testing.T) {
	named := func(name, in string) swarm.Service {
		return swarm.Service{Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Name: name, Labels: map[string]string{stack.Label: in}}}}
	}
	c := &stackClient{stack: "shop", services: []swarm.Service{named("db", ""), named("shop_db", "shop"), named("blog_db", "blog")}}
	want := func(name, full string) {
		t.Helper()
		if got, _ := c.service(name); got.Spec.Name != full {
			t.Errorf("%s means %q, want %q", name, got.Spec.Name, full)
		}
	}
	want("db", "shop_db")
	want("blog_db", "blog_db")
	c.stack = ""
	c.projectErr = errors.New("invalid YAML")
	want("db", "")
	want("blog_db", "blog_db")
	c.projectErr = nil
	want("db", "db")
}

func TestService_namesTheProfileOfAServiceThatIsNotDeployed(t *testing.T) {
	t.Chdir(composetest.Write(t, map[string]string{
		"compose.yaml": "include: [tools.yaml]", "tools.yaml": "services: {console: {image: a, profiles: [tools]}}",
	}))
	project, err := composefile.ReadOutline(t.Context(), composefile.Options{})
	if err != nil {
		t.Fatal(err)
	}
	c := &stackClient{Client: &skepclient.Client{}, stack: "shop", profiles: project.Profiles, services: []swarm.Service{{}}}
	c.services[0].Spec.Name = "console" // of no stack
	if _, err := c.service("console"); err == nil || !strings.Contains(err.Error(), "skep deploy --profile tools") {
		t.Errorf("got %v", err)
	}
	c.services[0].Spec.Name = "shop_console"
	if _, err := c.service("console"); err != nil {
		t.Error(err)
	}
}

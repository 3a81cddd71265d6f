package cli

import (
	"errors"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/deploy/stack"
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
	c.stack, c.projectErr = "", errors.New("invalid YAML")
	want("db", "")
	want("blog_db", "blog_db")
	c.projectErr = nil
	want("db", "db")
}

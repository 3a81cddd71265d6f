package records_test

import (
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
)

func TestStopCommand_hasOneCommandForEachStack(t *testing.T) {
	service := func(stack, name string) *swarmv1.Service {
		annotations := &swarmv1.Annotations{Name: name, Labels: map[string]string{swarmv1.LabelStack: stack}}
		return &swarmv1.Service{Spec: &swarmv1.ServiceSpec{Annotations: annotations}}
	}
	got := records.StopCommand(
		service("shop", "shop_web"), service("", "report"), service("blog", "blog_db"), service("shop", "shop_db"), service("", "cache"),
	)
	const want = "docker service scale cache=0 report=0 && skep stop blog_db && skep stop shop_db shop_web"
	if got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

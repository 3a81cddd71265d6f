package tasks_test

import (
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

func TestUpToDate_dependsOnTheAddressesOfPorts(t *testing.T) {
	bound := func(version uint64, text string) *swarmv1.Service {
		annotations := &swarmv1.Annotations{Labels: map[string]string{skeplabel.Publish: text}}
		return &swarmv1.Service{
			SpecVersion: &swarmv1.Version{Index: version},
			Spec:        &swarmv1.ServiceSpec{Annotations: annotations, Task: &swarmv1.TaskSpec{}},
		}
	}
	old := bound(1, "127.0.0.1:80")
	task := tasks.New(nil, old, 1, "", time.Now())
	for text, same := range map[string]bool{"127.0.0.1:80/tcp": true, "127.0.0.2:80": false} {
		s := bound(2, text)
		if got := tasks.UpToDate(s, task); got != same {
			t.Errorf("%s: UpToDate = %v", text, got)
		}
		if got := tasks.ReplacesTasks(old.GetSpec(), s.GetSpec()); got == same {
			t.Errorf("%s: ReplacesTasks = %v", text, got)
		}
		if got := tasks.SameRun(old.GetSpec(), s.GetSpec()); got != same {
			t.Errorf("%s: SameRun = %v", text, got)
		}
	}
}

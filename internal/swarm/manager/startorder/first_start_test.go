package startorder_test

import (
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/startorder"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func TestTaskReason_ordersOnlyTheFirstTasksOfARestoreByPlainDependencies(t *testing.T) {
	restored := func(name, dependsOn string) *swarmv1.Service {
		s := deployed(name, "", "v1", "restore", 0)
		s.Spec.Annotations.Labels[skeplabel.DependsOnLabel] = dependsOn
		return s
	}
	silent := func() *swarmv1.Task {
		t := task("silent", "shop_db", swarmv1.TaskState_RUNNING, extension.Awaited.Message())
		t.Status.AppliedAt = timestamppb.New(second(0))
		return t
	}
	migrate := restored("migrate", "db")
	migrate.Spec.Mode = job("", 0).GetSpec().GetMode()
	failed := task("failed", "shop_web", swarmv1.TaskState_FAILED, "")
	failed.NodeId = "n1"
	for name, test := range map[string]struct {
		others []store.Object
		at     int
		waits  bool
	}{
		"db has no task":       {[]store.Object{restored("db", "")}, 1, true},
		"db is behind a job":   {[]store.Object{migrate, restored("db", "")}, 1, true},
		"db serves":            {[]store.Object{restored("db", ""), runningWith("db", "v1")}, 1, false},
		"db may open its port": {[]store.Object{restored("db", ""), silent()}, 9, true},
		"db never opens it":    {[]store.Object{restored("db", ""), silent()}, 10, false},
		"a cycle, in the end":  {[]store.Object{restored("db", "web")}, 121, false},
		"db is missing":        {nil, 1, false},
		"db was stored apart":  {[]store.Object{deployed("db", "", "v1", "", 0)}, 1, false},
		"a replacement":        {[]store.Object{restored("db", ""), failed}, 1, false},
	} {
		web := restored("web", "db")
		if name == "db is behind a job" {
			web = restored("web", "migrate")
		}
		next := task("next", "shop_web", swarmv1.TaskState_PENDING, "")
		reason, _ := startorder.TaskReason(view(t, append(test.others, web)...), web, next, second(test.at), nil)
		if (reason.Text != "") != test.waits {
			t.Errorf("%s: got %q", name, reason.Text)
		}
	}
}

package plan_test

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// besideDB returns a file in which db comes before web, and a service has a profile that is not active.
func besideDB(keys string) string {
	return "services: {db: {image: a}, idle: {image: a, profiles: [later]}, web: {image: a, " + keys + "}}"
}

// withoutDependsOn returns a world in which an earlier version has deployed a file.
func withoutDependsOn(t *testing.T, file string) *world {
	t.Helper()
	w := newWorld(t).deploy(file)
	for _, s := range w.Services {
		delete(s.Spec.Labels, skeplabel.DependsOnLabel)
	}
	return w
}

func TestNew_storesEachDependencyAndAwaitsOnlyConditions(t *testing.T) {
	for keys, want := range map[string]struct{ dependsOn, after string }{
		"depends_on: [db]": {"db", ""},
		"links: ['db:pg']": {"db", ""},
		"depends_on: {db: {condition: service_healthy}}":                    {"db", "db"},
		"depends_on: {db: {condition: service_healthy, required: false}}":   {"db", ""},
		"depends_on: {idle: {condition: service_started, required: false}}": {"", ""},
		"deploy: {labels: {skep.after: 'shop_db,proxy'}}":                   {"db", "shop_db,proxy"},
	} {
		labels := newWorld(t).want(besideDB(keys)).Services[1].Spec.Labels
		if labels[skeplabel.DependsOnLabel] != want.dependsOn || labels[skeplabel.After] != want.after {
			t.Errorf("%s: got %v", keys, labels)
		}
	}
}

func TestNew_recordsDependenciesOfAnEarlierDeployWithoutAChange(t *testing.T) {
	for keys, want := range map[string]string{
		"depends_on: [db]": "keep service shop_web: only records that it depends on db",
		"depends_on: [db], deploy: {mode: replicated-job}": "keep job shop_web: only records that it depends on db",
	} {
		p := withoutDependsOn(t, besideDB(keys)).want(besideDB(keys), want)
		if p.Changes || p.Services[1].Restart {
			t.Errorf("%s: got %s", keys, p)
		}
	}
}

func TestNew_showsAChangeOfDependencies(t *testing.T) {
	w := newWorld(t).deploy(besideDB("depends_on: [db]"))
	if !w.want(besideDB(""), "keep service shop_web: only records that it depends on nothing").Changes {
		t.Error("the history would miss the change")
	}
	w.want(besideDB("scale: 2"), "keeps running ~ Replicas: 1 -> 2 - DependsOn: db")
}

func TestNew_recordsNoDependenciesWhereThatWouldDisturb(t *testing.T) {
	file := besideDB("depends_on: [db], privileged: true")
	for name, change := range map[string]func(*world){
		"a deployer": func(w *world) { w.User = &access.User{Name: "ci", Role: access.Deployer, Stacks: []string{"shop"}} },
		"an update":  func(w *world) { w.Services[1].UpdateStatus = &swarm.UpdateStatus{State: swarm.UpdateStateUpdating} },
	} {
		w := withoutDependsOn(t, file)
		change(w)
		if p := w.want(file, "keep service shop_web"); p.Services[1].RecordsDependencies {
			t.Errorf("%s: got %s", name, p)
		}
	}
}

func TestNewRollback_keepsTheDependenciesOfAnEarlierVersionsRelease(t *testing.T) {
	file := besideDB("depends_on: [db]")
	release := releaseOf(t, file)
	delete(release.Services[1].Spec.Labels, skeplabel.DependsOnLabel)
	release.Services[1].After = []string{"shop_db"}
	if p := newWorld(t).deploy(file).wantRollback(release); p.Changes {
		t.Errorf("got %s", p)
	}
}

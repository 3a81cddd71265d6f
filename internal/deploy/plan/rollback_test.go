package plan_test

import (
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/deploy/plan"
	"github.com/skep/skep/internal/deploy/stack"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/history"
)

// releaseOf returns deploy 1 of a file, as the history has it.
func releaseOf(t *testing.T, file string) *history.Release {
	t.Helper()
	release := &history.Release{Number: 1}
	for _, s := range newWorld(t).deploy(file).Services {
		for i, n := range s.Spec.TaskTemplate.Networks {
			s.Spec.TaskTemplate.Networks[i].Target = strings.TrimPrefix(n.Target, "id-")
		}
		if !stack.RunsOnce(s.Spec) {
			release.Services = append(release.Services, history.Service{Spec: s.Spec})
		}
	}
	return release
}

// wantRollback checks that the plan of a rollback, or its error, has some texts.
func (w *world) wantRollback(release *history.Release, texts ...string) *plan.Plan {
	w.t.Helper()
	p, err := plan.NewRollback("shop", release, &w.State)
	got := p.String()
	if err != nil {
		got = "refused: " + err.Error()
	}
	for _, text := range texts {
		if !strings.Contains(strings.Join(strings.Fields(got), " "), text) {
			w.t.Errorf("got:\n%s\nwant %q", got, text)
		}
	}
	return p
}

func TestNewRollback_createsAndUpdatesButRemovesNothing(t *testing.T) {
	release := releaseOf(t, "services: {web: {image: a}, same: {image: a}, pruned: {image: a, volumes: ['db:/d']}}\nvolumes: {db: }")
	w := newWorld(t).deploy("services: {web: {image: b, scale: 3}, same: {image: a}, later: {image: b}}")
	w.wantRollback(release, "update service shop_web: restarts ~ Image: b:latest -> a:latest ~ Replicas: 3 -> 1", "keep service shop_same",
		"create service shop_pruned (a)", "shop_db is new, and starts empty", "shop_later is not part of deploy 1, and stays",
		"shop_pruned was removed since; if it has anonymous volumes", "data does not go back, and no migration is undone")
}

func TestNewRollback_saysWhetherDataFailsOver(t *testing.T) {
	release, w := releaseOf(t, database), newWorld(t).deploy(database)
	release.Services[0].Spec.Labels["skep.standby"], release.Services[0].Spec.Labels["skep.failover"] = "1m", "auto"
	w.Volumes = map[string]plan.Volume{"shop_db": {Nodes: []string{"n1"}}}
	w.wantRollback(release, "without n1, shop_db fails over")
	w.Volumes["shop_db"] = plan.Volume{Nodes: []string{"n1"}, Down: true}
	w.wantRollback(release, "which is down; without n1, shop_db waits")
}

func TestNewRollback_saysWhatTheNameOfAnImageDoesNotShow(t *testing.T) {
	release, w := releaseOf(t, web("")), newWorld(t).deploy(web(""))
	if w.wantRollback(release).Changes {
		t.Error("there are changes")
	}
	w = newWorld(t).deploy(web("scale: 2"))
	for state, want := range map[history.ImageState]string{
		history.ImageReplaced:   "restarts ~ Image: a -> a as it was then",
		history.ImageLost:       "refused: service shop_web: the image a of deploy 1 was removed",
		history.ImageUnresolved: "WARNING service shop_web may get another image",
	} {
		release.Services[0].Image = state
		w.wantRollback(release, want)
	}
}

func TestNewRollback_runsNoMigrationAndWaitsForNoneInVain(t *testing.T) {
	const file = "services: {migrate: {image: a}, web: {image: a, depends_on: {migrate: {condition: service_completed_successfully}}}}"
	release, w := releaseOf(t, file), newWorld(t).deploy(strings.ReplaceAll(file, "image: a", "image: b"))
	if p := w.wantRollback(release, "job shop_migrate stays as it is"); len(p.Services) != 1 || len(p.Services[0].Fields) != 1 {
		t.Errorf("got %s", p)
	}
	w.Tasks = []extension.Task{{Task: swarm.Task{ServiceID: "shop_migrate", DesiredState: swarm.TaskStateComplete}}}
	w.Tasks[0].Status.State = swarm.TaskStateRunning
	w.wantRollback(release, "- Labels.skep.after: migrate", "shop_web no longer waits")
	newWorld(t).deploy(web("")).wantRollback(release, "shop_web no longer waits")
}

func TestNewRollback_doesNotRunAJobWithASchedule(t *testing.T) {
	const file = "services: {dump: {image: a, deploy: {mode: replicated-job, labels: {skep.schedule: '@daily'}}}}"
	release := releaseOf(t, file)
	release.Services[0].Spec.TaskTemplate.ForceUpdate = 3
	newWorld(t).deploy(strings.Replace(file, "image: a", "image: b", 1)).wantRollback(release, "from its next run on")
}

func TestNewRollback_isNotSilentAboutSecretsAndNetworks(t *testing.T) {
	file := web("secrets: [key]") + "\nsecrets: {key: {environment: ONE}}"
	release, w := releaseOf(t, file), newWorld(t).deploy(file)
	if p := w.wantRollback(release); p.Changes || len(p.Warnings) > 0 {
		t.Errorf("got %s", p)
	}
	w.Contents[0].Version++
	w.wantRollback(release, "WARNING secret shop_key was changed after deploy 1")
	w.Services, w.Contents[0].ID, w.Contents[0].Version = nil, "again", 0
	p := w.wantRollback(release, "WARNING secret shop_key was changed")
	if id := p.Services[0].Spec.TaskTemplate.ContainerSpec.Secrets[0].SecretID; id != "again" {
		t.Errorf("the service gets the secret %s", id)
	}
	w.Contents, w.Networks = nil, nil
	w.wantRollback(release, "refused:", "secret shop_key was removed", "network shop_default was removed")
}

func TestNewRollback_keepsTheLabelOfSuppliedFiles(t *testing.T) {
	release, w := releaseOf(t, web("")), newWorld(t).deploy(web(""))
	release.Services[0].Spec.TaskTemplate.ContainerSpec.Labels[stack.FilesLabel] = "old"
	w.Services[0].Spec.TaskTemplate.ContainerSpec.Labels[stack.FilesLabel] = "new"
	w.wantRollback(release, "keep service shop_web", "WARNING service shop_web keeps the project's files")
}

func TestNewRollback_refusesWhatTheRoleForbids(t *testing.T) {
	w := newWorld(t).deploy(web(""))
	w.User = &access.User{Name: "ci", Role: access.Deployer, Stacks: []string{"shop"}}
	w.wantRollback(releaseOf(t, web("ports: ['80:80']")), "refused: service shop_web:", "80")
	w.wantRollback(releaseOf(t, web("cap_add: [SYS_ADMIN]")), "refused: service shop_web:")
}

func TestNew_prunesNothingThatTheHistoryNames(t *testing.T) {
	w := newWorld(t).deploy(web("secrets: [key]") + "\nsecrets: {key: {environment: ONE}}")
	w.Services, w.prune = nil, true
	w.want(web("network_mode: host"), "remove network shop_default", "remove secret shop_key")
	w.History = &history.History{InUse: []string{"id-shop_default", "id-shop_key"}}
	if p := w.want(web("network_mode: host")); strings.Contains(p.String(), "remove") {
		t.Errorf("got %s", p)
	}
}

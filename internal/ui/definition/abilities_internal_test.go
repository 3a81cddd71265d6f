package definition

import (
	"strings"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func specWith(on skeplabel.Object, name, value string) *swarmv1.ServiceSpec {
	container := &swarmv1.ContainerSpec{}
	spec := &swarmv1.ServiceSpec{
		Annotations: &swarmv1.Annotations{},
		Mode:        &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{}},
		Task:        &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: container}},
	}
	if on == skeplabel.OnService {
		spec.Annotations.Labels = map[string]string{name: value}
	} else {
		container.Labels = map[string]string{name: value}
	}
	return spec
}

func TestAbilities_eachLabelOfServicesAndContainersHasASentence(t *testing.T) {
	examples := map[string]struct{ value, want string }{
		skeplabel.Publish:   {"127.0.0.1:8099", "only at: 127.0.0.1:8099"},
		skeplabel.Expose:    {"53/udp", "expose 53/udp"},
		skeplabel.Run:       {"--privileged", "options of docker run"},
		skeplabel.Schedule:  {"@daily running=replace missed=skip", "it is stopped. Runs that are missed"},
		skeplabel.After:     {"db,cache", "ready: db, cache."},
		skeplabel.Autoscale: {"2-10 cpu=70%", "2 to 10 replicas, so that each uses about 70 % of its CPU."},
		skeplabel.Rebalance: {"2", "2 tasks at a time"},
		skeplabel.Drain:     {"90", "for 1m30s"},

		skeplabel.SnapshotSkip: {"/cache,/media", "mounted at: /cache, /media."},
	}
	for _, l := range skeplabel.All() {
		if l.SetBySkep() || l.On != skeplabel.OnService && l.On != skeplabel.OnContainer {
			continue
		}
		values := strings.Split(strings.ReplaceAll(l.Values, "`", ""), ", ") // the choices, as the manual lists them
		example, ok := examples[l.Name]
		if ok {
			values = []string{example.value}
		}
		for _, value := range values {
			all, _ := abilitiesOf(specWith(l.On, l.Name, value), true)
			if len(all) != 1 || !strings.Contains(all[0].Sentence, example.want) {
				t.Errorf("%s=%s: got %q, want a sentence from explainLabel with %q", l.Name, value, all, example.want)
			}
		}
	}
}

func TestAbilities_labelsWithoutAnEffectPromiseNothing(t *testing.T) {
	all, warnings := abilitiesOf(specWith(skeplabel.OnService, skeplabel.Autoscale, "many"), true)
	if len(all) != 0 || len(warnings) != 1 {
		t.Errorf("an invalid value: got %q and the warnings %q, want only a warning", all, warnings)
	}
	all, _ = abilitiesOf(specWith(skeplabel.OnService, skeplabel.After, "db"), false)
	if len(all) != 1 || !strings.HasPrefix(all[0].Sentence, "No effect") {
		t.Errorf("with Docker's managers: got %q", all)
	}
}

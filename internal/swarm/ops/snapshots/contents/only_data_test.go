package contents_test

import (
	"strings"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

const inStaging = `labels {key: "com.docker.stack.namespace" value: "staging"}`

func TestRestore_givesADeployedStackOnlyTheData(t *testing.T) {
	s := shop(t)
	s.put(&swarmv1.Service{}, `id: "4" anonymous_volumes {replica: "1" target: "/cache" name: "staging_db.1-cd"} spec {
		annotations {name: "staging_db" `+inStaging+` labels {key: "skep.compose" value: "true"}} replicated {replicas: 1}
		task {container {image: "db:11" mounts {type: VOLUME source: "staging_rows" target: "/moved"}
			mounts {type: VOLUME source: "staging_new" target: "/new"}}}}`)
	s.put(&swarmv1.Service{}, `id: "5" spec {
		annotations {name: "staging_migrate" `+inStaging+`} replicated_job {total_completions: 1} task {container {image: "web"}}}`)
	s.put(&swarmv1.Service{}, `id: "6" spec {
		annotations {name: "staging_web" `+inStaging+` labels {key: "skep-deploy.data-paths" value: '["/srv/files"]'}}
		replicated {replicas: 1} task {container {image: "web" mounts {type: BIND source: "/srv/files" target: "/files"}}}}`)

	p := s.plan(saved(t), "staging", "staging_rows gets the data of shop_rows", "staging_new stays as it is", "run job staging_migrate again",
		"/srv/files stays as it is: the service shop_web has it too")
	equal(t, p.IsDataOnly, true)
	equal(t, p.Loads[0].SavedNames, []string{"shop_db.1-ab", "shop_rows"})
	equal(t, p.Loads[0].Names, []string{"staging_db.1-cd", "staging_rows"})
	equal(t, len(p.Networks)+len(p.Secrets)+len(p.Images), 0)
	equal(t, len(p.Services), 3)
	for i, service := range p.Services {
		equal(t, service.GetSpec(), p.Present[i].GetSpec())
	}
}

func TestRestore_refusesADeployedStackWithOtherData(t *testing.T) {
	s := shop(t)
	s.put(&swarmv1.Service{}, `id: "4" spec {annotations {name: "staging_db" `+inStaging+`} replicated {replicas: 1}
		task {container {image: "db" mounts {type: VOLUME source: "shop_rows" target: "/rows"}}}}`)
	if err := s.restore(saved(t), "staging", nil).Err; err == nil || !strings.Contains(err.Error(), "has none of the data of shop") {
		t.Errorf("a stack that mounts production's volume: got %v", err)
	}
}

package agent

import (
	"strings"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func TestTaskFiles_refusesASecretWithoutData(t *testing.T) {
	target := &swarmv1.SecretReference_File{File: &swarmv1.FileTarget{Name: "pass"}}
	task := &swarmv1.Task{Id: "t", Spec: &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{
		Container: &swarmv1.ContainerSpec{Secrets: []*swarmv1.SecretReference{{SecretId: "s", Target: target}}},
	}}}
	secret := &swarmv1.Secret{Id: "s", Spec: &swarmv1.SecretSpec{Driver: &swarmv1.Driver{Name: "vault"}}}
	w := &worker{secrets: map[string]*swarmv1.Secret{"s": secret}}
	if files, err := w.taskFiles(task); err == nil || !strings.Contains(err.Error(), "secret drivers") {
		t.Errorf("got %v, %v; want an error about secret drivers", files, err)
	}
	secret.Spec.Data = []byte("from the plugin") // as Docker's managers send it during a takeover
	if files, err := w.taskFiles(task); err != nil || len(files) != 1 {
		t.Errorf("got %v, %v; want the file", files, err)
	}
}

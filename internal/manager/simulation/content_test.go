package simulation

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/longtest"
	"github.com/skep/skep/internal/manager/store"
)

func TestSwarm_changesConfigsAndAssignsGPUsWhileLeadersChange(t *testing.T) {
	for seed := range longtest.Seeds(t, 5, 300) {
		synctest.Test(t, func(t *testing.T) {
			w := newSimulatedSwarm(seed, t.TempDir)
			defer w.stop()
			w.until(time.Minute, w.unfinished)
			for _, step := range []struct {
				change func()
				want   string
			}{
				{func() { _ = w.request("create a service with a config", w.createWithConfig) }, "old"},
				{func() { _ = w.request("change the config", changeConfig) }, "new"},
				{w.rollBack, "old"},
			} {
				step.change()
				for range 3 {
					<-time.After(w.upTo(4 * time.Second))
					w.elect()
				}
				why := w.until(5*time.Minute, func(*store.View) string { return w.lacksContent(step.want) })
				if why != "" {
					t.Fatalf("%s:\n%s", why, w.transcript)
				}
				<-time.After(time.Minute) // the update completes
			}
		})
	}
}

func gpu(name string) *swarmv1.GenericResource {
	return &swarmv1.GenericResource{Resource: &swarmv1.GenericResource_NamedResourceSpec{
		NamedResourceSpec: &swarmv1.NamedGenericResource{Kind: "gpu", Value: name},
	}}
}

func configSpec(data string) *swarmv1.ConfigSpec {
	return &swarmv1.ConfigSpec{Annotations: &swarmv1.Annotations{Name: "settings"}, Data: []byte(data)}
}

// createWithConfig creates a service with a config, and a task for each GPU.
func (w *simulatedSwarm) createWithConfig(ctx context.Context, m *manager) error {
	made, err := m.control.CreateConfig(ctx, &swarmv1.CreateConfigRequest{Spec: configSpec("old")})
	if err != nil {
		return err
	}
	container := &swarmv1.ContainerSpec{Image: lasting + ":1", Configs: []*swarmv1.ConfigReference{{
		ConfigId: made.GetConfig().GetId(), ConfigName: "settings",
		Target: &swarmv1.ConfigReference_File{File: &swarmv1.FileTarget{Name: "settings", Uid: "0", Gid: "0", Mode: 0o444}},
	}}}
	_, err = m.control.CreateService(ctx, &swarmv1.CreateServiceRequest{Spec: &swarmv1.ServiceSpec{
		Annotations: &swarmv1.Annotations{Name: serviceName(w.services), Labels: map[string]string{swarmv1.LabelRun: "--gpus 1"}},
		Task:        &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: container}},
		Mode:        &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: uint64(2 * len(w.nodes))}},
	}})
	w.services++
	return err
}

func changeConfig(ctx context.Context, m *manager) error {
	c := m.store.View().Configs.ByName("settings")
	_, err := m.control.UpdateConfig(ctx, &swarmv1.UpdateConfigRequest{ConfigId: c.GetId(), ConfigVersion: c.GetMeta().GetVersion(), Spec: configSpec("new")})
	return err
}

// lacksContent returns "" if each GPU has one running task, with this content of the config.
func (w *simulatedSwarm) lacksContent(want string) string {
	for _, n := range w.nodes {
		running, gpus := n.engine.Running(), map[string]bool{}
		n.engine.mu.Lock()
		for _, id := range running {
			if files, has := n.engine.files[id], n.engine.created[id].GetAssignedGenericResources(); len(files) == 1 && string(files[0].Data) == want && len(has) == 1 {
				gpus[has[0].GetNamedResourceSpec().GetValue()] = true
			}
		}
		n.engine.mu.Unlock()
		if len(running) != 2 || len(gpus) != 2 {
			return fmt.Sprintf("%s runs %d tasks, and those with the content %q have the GPUs %v", n.id, len(running), want, gpus)
		}
	}
	return ""
}

package simulation

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/testing/longtest"
)

func TestSwarm_changesConfigsAndAssignsGPUsWhileLeadersChange(t *testing.T) {
	for seed := range longtest.Seeds(t, 5, 300) {
		synctest.Test(t, func(t *testing.T) {
			w := newSimulatedSwarm(seed, t.TempDir)
			defer w.stop()
			w.until(time.Minute, w.unfinished)
			for _, step := range []struct {
				change func(context.Context, *manager) error
				want   string
			}{{w.createWithConfig, "old"}, {changeConfig, "new"}, {rollBackFirst, "old"}} {
				// The simulated log drops some proposals.
				for tries := 1; w.request("get the content "+step.want, step.change) != nil && tries < 10; tries++ {
					<-time.After(time.Second)
				}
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

func referencesTo(config *swarmv1.Config) []*swarmv1.ConfigReference {
	return []*swarmv1.ConfigReference{{
		ConfigId: config.GetId(), ConfigName: "settings",
		Target: &swarmv1.ConfigReference_File{File: &swarmv1.FileTarget{Name: "settings", Uid: "0", Gid: "0", Mode: 0o444}},
	}}
}

// createWithConfig creates a service with a config, and a task for each GPU.
func (w *simulatedSwarm) createWithConfig(ctx context.Context, m *manager) error {
	_, err := m.control.CreateConfig(ctx, &swarmv1.CreateConfigRequest{Spec: configSpec("old")})
	config := m.store.View().Configs.ByName("settings") // perhaps of an earlier attempt
	if config == nil {
		return err
	}
	container := &swarmv1.ContainerSpec{Image: lasting + ":1", Configs: referencesTo(config)}
	_, err = m.control.CreateService(ctx, &swarmv1.CreateServiceRequest{Spec: &swarmv1.ServiceSpec{
		Annotations: &swarmv1.Annotations{Name: serviceName(0), Labels: map[string]string{skeplabel.Run: "--gpus 1"}},
		Task:        &swarmv1.TaskSpec{Runtime: &swarmv1.TaskSpec_Container{Container: container}},
		Mode:        &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: uint64(2 * len(w.nodes))}},
	}})
	return err
}

func changeConfig(ctx context.Context, m *manager) error {
	c := m.store.View().Configs.ByName("settings")
	_, err := m.control.UpdateConfig(ctx, &swarmv1.UpdateConfigRequest{ConfigId: c.GetId(), ConfigVersion: c.GetMeta().GetVersion(), Spec: configSpec("new")})
	return err
}

func rollBackFirst(ctx context.Context, m *manager) error {
	s := m.store.View().Services.ByName(serviceName(0))
	_, err := m.control.UpdateService(ctx, &swarmv1.UpdateServiceRequest{
		ServiceId: s.GetId(), ServiceVersion: s.GetMeta().GetVersion(), Spec: s.GetSpec(), Rollback: swarmv1.UpdateServiceRequest_PREVIOUS,
	})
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

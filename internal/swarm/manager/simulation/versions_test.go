package simulation

import (
	"context"
	"fmt"
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// This file changes and checks what belongs to a version of a service, although its spec does not have it: the data
// of a config, and the ports that the swarm chooses.

// useConfig makes a spec refer to the config by its name, as a stack file does.
func (w *simulatedSwarm) useConfig(s *swarmv1.ServiceSpec) {
	if config := w.log.committedStore.View().Configs.ByName("settings"); config != nil {
		s.Task.GetContainer().Configs = referencesTo(config)
	}
}

// changeContent creates the config, or gives it new data.
func (w *simulatedSwarm) changeContent() {
	w.releases++
	spec := configSpec(fmt.Sprint("content ", w.releases))
	w.rules.forgetDeployment()
	_ = w.request("set the "+string(spec.GetData()), func(ctx context.Context, m *manager) error {
		c := m.store.View().Configs.ByName("settings")
		if c == nil {
			_, err := m.control.CreateConfig(ctx, &swarmv1.CreateConfigRequest{Spec: spec})
			return err
		}
		request := &swarmv1.UpdateConfigRequest{ConfigId: c.GetId(), ConfigVersion: c.GetMeta().GetVersion(), Spec: spec}
		_, err := m.control.UpdateConfig(ctx, request)
		return err
	})
}

func hasConfig(s *swarmv1.ServiceSpec) bool { return len(s.GetTask().GetContainer().GetConfigs()) > 0 }

func (w *simulatedSwarm) changeConfigUse() {
	w.change("change the config of", func(s *swarmv1.ServiceSpec) {
		s.Task.GetContainer().Configs = nil
		if w.rng.IntN(3) > 0 {
			w.useConfig(s)
		}
	})
}

// changePort adds, removes or replaces an ingress port, sometimes together with the image.
func (w *simulatedSwarm) changePort() {
	w.change("change the port of", func(s *swarmv1.ServiceSpec) {
		if tasks.IsJob(&swarmv1.Service{Spec: s}) || hasPort(&swarmv1.Task{Endpoint: &swarmv1.Endpoint{Spec: s.GetEndpoint()}}) {
			return
		}
		s.Endpoint = &swarmv1.EndpointSpec{}
		if target := pick[uint32](w, 0, 80, 81); target != 0 {
			s.Endpoint.Ports = []*swarmv1.PortConfig{{TargetPort: target, PublishedPort: pick[uint32](w, 0, 0, 9000)}}
		}
		if w.rng.IntN(2) == 0 {
			w.release(s)
		}
	})
}

// staleParts returns how a running task differs from its service, apart from the spec, or "".
func (w *simulatedSwarm) staleParts(view *store.View, s *swarmv1.Service, t *swarmv1.Task) string {
	samePort := func(a, b *swarmv1.PortConfig) bool { return a.EqualVT(b) }
	if has := t.GetEndpoint().GetPorts(); !slices.EqualFunc(has, s.GetEndpoint().GetPorts(), samePort) {
		return fmt.Sprintf("%s publishes %v, and its service %v", taskName(t), has, s.GetEndpoint().GetPorts())
	}
	if !hasConfig(s.GetSpec()) {
		return ""
	}
	want := view.Configs.Get(s.GetSpec().GetTask().GetContainer().GetConfigs()[0].GetConfigId()).GetSpec().GetData()
	for _, n := range w.nodes {
		n.engine.mu.Lock()
		files := n.engine.files[t.GetId()]
		n.engine.mu.Unlock()
		if len(files) > 0 && !slices.Equal(files[0].Data, want) {
			return fmt.Sprintf("%s has the %s, and its service the %s", taskName(t), files[0].Data, want)
		}
	}
	return ""
}

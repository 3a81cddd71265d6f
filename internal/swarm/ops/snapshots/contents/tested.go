package contents

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/lists"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/swarm/ops/snapshots/catalog"
)

// The test of a snapshot is a rehearsal in which only some services have tasks. The others are restored without replicas, so
// their specs and images are checked too.

// chooseTested leaves replicas only to the services that write to saved data, to those that ask for the test, and to the
// services that all these depend on.
func (p *Plan) chooseTested(m *catalog.Manifest) {
	var saved []string
	for _, home := range m.Homes {
		saved = append(saved, home.Volumes...)
	}
	isSaved := func(mount localvolume.Mount) bool {
		return slices.Contains(saved, localvolume.Outermost(saved, mount.Name))
	}
	isNeeded := map[*swarmv1.Service]bool{}
	for _, s := range m.Objects.GetServices() {
		writes := slices.ContainsFunc(localvolume.MountsOfSlots(s), func(mount localvolume.Mount) bool { return mount.Writes && isSaved(mount) })
		isWanted := writes && !tasks.IsJob(s) || p.testLabel(s) == "true"
		if isWanted && (tasks.IsGlobal(s) || s.GetSpec().GetReplicated().GetReplicas() > 0) {
			p.addNeeded(isNeeded, m, s)
		}
	}
	for _, s := range m.Objects.GetServices() {
		if tasks.IsJob(s) {
			continue
		}
		replicas := s.GetSpec().GetReplicated().GetReplicas()
		hasDataInSlots := len(s.GetAnonymousVolumes()) > 0 ||
			slices.ContainsFunc(localvolume.MountsOfSlots(s), func(mount localvolume.Mount) bool { return mount.PerSlot && isSaved(mount) })
		switch {
		case !isNeeded[s]:
			replicas = 0
		case tasks.IsGlobal(s):
			replicas = 1
		case !hasDataInSlots:
			replicas = min(replicas, 1)
		}
		s.Spec.Mode = &swarmv1.ServiceSpec_Replicated{Replicated: &swarmv1.ReplicatedService{Replicas: replicas}}
		exposePublished(s)
		containerOf(s).StopGracePeriod = durationpb.New(time.Second) // its data is deleted anyway
	}
	for _, s := range m.Objects.GetServices() {
		keepAwaiting(m, s, func(other *swarmv1.Service) bool { return other.GetSpec().GetReplicated().GetReplicas() > 0 })
	}
}

// exposePublished lets the ports that a service publishes show when it is ready, although a test publishes none.
func exposePublished(s *swarmv1.Service) {
	var ports []string
	for _, p := range s.GetSpec().GetEndpoint().GetPorts() {
		ports = lists.AppendNew(ports, fmt.Sprintf("%d/%s", p.GetTargetPort(), strings.ToLower(p.GetProtocol().String())))
	}
	if len(ports) > 0 {
		labelsOf(s)[skeplabel.Expose] = strings.Join(ports, ",")
	}
}

// testLabel returns the label skep.snapshot-test of a saved service. That of the deployed one counts first, so that it works
// without a new snapshot.
func (p *Plan) testLabel(s *swarmv1.Service) string {
	return labelsOf(cmp.Or(p.view.Services.ByName(nameOf(s)), s))[skeplabel.SnapshotTest]
}

// addNeeded adds a service, and all that it depends on, also through jobs.
func (p *Plan) addNeeded(isNeeded map[*swarmv1.Service]bool, m *catalog.Manifest, s *swarmv1.Service) {
	if s == nil || isNeeded[s] || p.testLabel(s) == "false" {
		return
	}
	isNeeded[s] = true
	for _, d := range skeplabel.DependenciesOf(s.GetSpec().GetAnnotations()) {
		p.addNeeded(isNeeded, m, savedService(m, d))
	}
}

// yieldRoom makes the services of a test the last in line. The scheduler has chosen nodes that have room for their
// reservations. But they reserve nothing there, so no task of production ever waits for them. And if memory runs out, the
// kernel kills them first.
func (p *Plan) yieldRoom() {
	const killFirst = 1000
	for _, s := range p.Services {
		if resources := s.GetSpec().GetTask().GetResources(); resources != nil {
			resources.Reservations = nil
		}
		options := skeplabel.RunOf(s.GetSpec().GetAnnotations())
		if options != nil && (len(options.Generic()) > 0 || slices.Contains(options.Names(), "oom-score-adj")) {
			delete(labelsOf(s), skeplabel.Run)
		}
		containerOf(s).OomScoreAdj = killFirst
	}
}

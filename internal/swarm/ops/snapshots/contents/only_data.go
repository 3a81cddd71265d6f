package contents

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/stackdata"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
	"github.com/skep/skep/internal/swarm/ops/snapshots/catalog"
)

// addOnlyData gives a deployed stack the data of another stack's snapshot. Its services are restored as they are now. Its
// jobs without a schedule run again, because its release may need migrations that the saved data lacks.
func (p *Plan) addOnlyData(m *catalog.Manifest, stack string, node *swarmv1.Node) {
	p.IsDataOnly = true
	p.say("the stack keeps its services and settings, and gets only the data of %s, with any passwords in it", m.Stack)
	for _, present := range p.Present {
		s := proto.CloneOf(&swarmv1.Service{Id: present.GetId(), Spec: present.GetSpec(), AnonymousVolumes: present.GetAnonymousVolumes()})
		p.Services = append(p.Services, s)
		p.mounts[s] = localvolume.MountsOfSlots(s)
		hasRuns := s.GetSpec().GetGlobalJob() != nil || s.GetSpec().GetReplicatedJob().GetTotalCompletions() > 0
		switch {
		case !tasks.IsJob(s):
			p.say("stop and start service %s", nameOf(s))
		case hasRuns && labelsOf(s)[skeplabel.Schedule] == "":
			p.say("run job %s again", nameOf(s))
		}
	}
	targets := p.matchData(m, stack)
	if len(targets) == 0 {
		p.refuse("the stack %s has none of the data of %s; deploy it from the same Compose file, with volumes and directories of its own",
			stack, m.Stack)
	}
	for _, home := range m.Homes {
		load := &Load{Home: home, Load: localvolume.Load{Stack: stack, Node: localvolume.NodeOf(node)}, SavedStack: m.Stack}
		p.addLoad(load, func(saved string) string { return targets[saved] })
	}
}

// matchData returns the name in a deployed stack for each piece of saved data that it gets.
func (p *Plan) matchData(m *catalog.Manifest, stack string) (targets map[string]string) {
	var saved []string
	for _, home := range m.Homes {
		saved = append(saved, home.Volumes...)
	}
	// The archive has a path inside of another one only as a part of that.
	all := slices.Clone(saved)
	saved = slices.DeleteFunc(saved, func(name string) bool { return localvolume.Outermost(all, name) != name })
	own, shared := p.ownData(stack)
	sources := volumestatus.Match(own, saved, stackdata.NamesByKeys(stackdata.KeysOf(m.Objects.GetServices()), saved))
	targets = map[string]string{}
	for _, v := range own {
		source := sources[v.Name]
		if source == "" {
			p.say("%s stays as it is: the snapshot has no such data", v.Name)
			continue
		}
		p.say("%s gets the data of %s", v.Name, source)
		targets[source] = v.Name
	}
	for _, name := range saved {
		if targets[name] == "" && !slices.Contains(shared, name) {
			p.say("%s is left out: the stack has no such data of its own", name)
		}
	}
	return targets
}

// ownData returns the data of a deployed stack that no other stack needs, and the names of the rest.
func (p *Plan) ownData(stack string) (own []volumestatus.StackVolume, shared []string) {
	data := stackdata.Read(p.view)
	keys := stackdata.KeysOf(p.Present)
	isData := map[string]bool{}
	for _, item := range stackdata.OfStack(p.view, stack) {
		if item.Place == stackdata.AtHome && item.NeedsHome {
			isData[item.Name] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(isData)) {
		if why := data.WhyShared(stack, name); why != "" {
			p.say("%s stays as it is: %s", name, why)
			shared = append(shared, name)
			continue
		}
		own = append(own, volumestatus.StackVolume{Name: name, Keys: keys[name]})
	}
	return own, shared
}

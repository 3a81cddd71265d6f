package pages

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/skep/skep/internal/lib/words"
	"github.com/skep/skep/internal/swarm/model/doctorreport"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/swarmstatus"
	"github.com/skep/skep/internal/ui/deployments"
	"github.com/skep/skep/internal/ui/model"
)

// stack is the services with the same stack label. In the table of stacks, it may be a service outside of stacks.
type stack struct {
	Name             string
	IsService        bool
	Services         []*model.Service
	State            state
	Running, Desired int // numbers of tasks
	Ports            []string
	Updated          time.Time
	Deployment       *deployment // the last one of this server; nil if there was none
	// Status is nil unless the page has a current status with this stack.
	Status *swarmstatus.Stack
}

// Address returns the page of the stack.
func (s *stack) Address() string { return addressOf(s.Name, s.IsService) }

func addressOf(name string, isService bool) string {
	if isService {
		return "/services/" + url.PathEscape(name)
	}
	return "/stacks/" + url.PathEscape(name)
}

func (s *stack) add(service *model.Service) {
	s.Services = append(s.Services, service)
	s.Running += service.Running
	s.Desired += max(0, service.Desired-service.Finished)
	s.Ports = append(s.Ports, service.Ports...)
	if service.Updated.After(s.Updated) {
		s.Updated = service.Updated
	}
}

// stackPage is the page of a stack.
type stackPage struct {
	*stack
	Outage    *doctorreport.Outage // nil if none is known
	Snapshot  snapshotRow
	Networks  []stackNetwork
	Volumes   []*model.Volume
	Picture   picture
	History   *stackHistory // nil if the swarm keeps none
	MayDeploy bool          // the user may, and no deployment of this server runs
	// MayListSnapshots is set if the user may read the repository.
	MayListSnapshots bool
}

// NeedsWays reports whether the page must name the ways out for lost data, because no outage and no fault does.
func (p stackPage) NeedsWays() bool { return p.Outage == nil && !p.hasFault(finding.Volume) }

// NeedsSnapshotNotice reports whether its snapshots have a problem that no fault names. Only admins get those faults.
func (p stackPage) NeedsSnapshotNotice() bool {
	hasProblem := p.Snapshot.Last.Error != "" || len(p.Snapshot.Last.Gaps) > 0 || p.Snapshot.Test.HasFailedTest()
	return hasProblem && !p.hasFault(finding.Snapshot)
}

func (p stackPage) hasFault(check finding.Check) bool {
	return p.Status != nil && slices.ContainsFunc(p.Status.Faults, func(f finding.Finding) bool { return f.Check == check })
}

// stackNetwork is a network with the services of one stack on it.
type stackNetwork struct {
	Name     string
	Services []string
}

// stackList is the page of all stacks.
type stackList struct {
	table[*stack]
	Deployments []*deployment
	MayDeploy   bool
}

// Stacks returns the rows, for the template that the overview has too.
func (l stackList) Stacks() []*stack { return l.Rows }

// deployment is how a deployment is shown.
type deployment struct {
	deployments.Status
	State state
}

// Title returns what the deployment does.
func (d *deployment) Title() string {
	if d.Restores != 0 {
		return fmt.Sprintf("Rollback of %s to deploy %d", d.Stack, d.Restores)
	}
	return "Deployment of " + d.Stack
}

// deploymentPage is the page of a deployment.
type deploymentPage struct {
	*deployment
	Services []*model.Service
	// MayMend is set if it has not succeeded, is the stack's last one, and the user may deploy.
	MayMend bool
	History *stackHistory // nil unless MayMend is set, and the swarm keeps one
}

// fillStacks sets the content of the pages of stacks and deployments. It reports whether p is one of them.
func (h *handler) fillStacks(p *page, id string, q query) bool {
	if p.Section != "stacks" && p.Section != "deployments" {
		return false
	}
	p.outdated = h.options.Deployments.Changed()
	deployed := h.deployments()
	stacks := stacksOf(p.View, deployed)
	mayDeploy := h.refuseDeploying(p.View) == ""
	switch s := stacks[id]; {
	case p.Section == "deployments":
		if i := slices.IndexFunc(deployed, func(d *deployment) bool { return d.ID == id }); i >= 0 {
			d := deployed[i]
			p.Title, p.template = d.Title(), "deployment"
			isLast := i == slices.IndexFunc(deployed, func(other *deployment) bool { return other.Stack == d.Stack })
			p.Data = deploymentPage{
				deployment: d, Services: cmp.Or(stacks[d.Stack], &stack{}).Services, MayMend: mayDeploy && isLast && d.Problem != "",
			}
		} else {
			p.missing("skep ui keeps only its last deployments, and only while it runs.")
		}
	case id == "":
		p.Title, p.Data = "Stacks", stackList{tableOf(stackRows(p.View, stacks, p.Status), q, stackText), deployed, mayDeploy}
	case s == nil:
		p.missing("No service belongs to this stack. It may have been removed since the link was made.")
	default:
		s.Status = p.Status.find(s.Name, false)
		data := stackPageOf(p.View, s, mayDeploy)
		data.Outage = p.Status.outageOf(s.Name, false)
		data.MayListSnapshots = h.mayListSnapshots(p.View)
		p.Title, p.template, p.Data = s.Name, "stack", data
	}
	p.Section = "stacks"
	return true
}

func (h *handler) deployments() (all []*deployment) {
	for _, s := range h.options.Deployments.List() {
		d := &deployment{s, state{model.Healthy, "deployed"}}
		switch {
		case s.Running():
			d.State = state{model.Waiting, "deploying"}
		case s.Stopped:
			d.State = state{model.Inactive, "stopped"}
		case s.Problem != "":
			d.State = state{model.Failed, "failed"}
		}
		all = append(all, d)
	}
	return all
}

// stacksOf returns the stacks by name. deployed has the newest deployment first.
func stacksOf(v *model.View, deployed []*deployment) map[string]*stack {
	stacks := map[string]*stack{}
	for _, service := range v.Services {
		if service.Stack == "" {
			continue
		}
		s := cmp.Or(stacks[service.Stack], &stack{Name: service.Stack})
		stacks[s.Name] = s
		s.add(service)
	}
	for _, s := range stacks {
		s.State = stackState(s)
	}
	for _, d := range deployed {
		if s := stacks[d.Stack]; s != nil {
			s.Deployment = cmp.Or(s.Deployment, d)
		}
	}
	return stacks
}

// stackRows returns the stacks sorted by name, each with its status. As in skep status, the services outside of stacks
// are listed too.
func stackRows(v *model.View, stacks map[string]*stack, status *status) []*stack {
	rows := slices.SortedFunc(maps.Values(stacks), func(a, b *stack) int { return cmp.Compare(a.Name, b.Name) })
	for _, row := range rows {
		row.Status = status.find(row.Name, false)
	}
	for _, service := range v.Services {
		if service.Stack != "" {
			continue
		}
		row := &stack{Name: service.Name, IsService: true, Status: status.find(service.Name, true)}
		if row.Status == nil {
			continue
		}
		row.add(service)
		row.State = serviceState(service).State
		rows = append(rows, row)
	}
	return rows
}

// stackState returns the worst state of the services, with the number of those that the first page lists.
func stackState(s *stack) state {
	counts := map[model.Health]int{}
	stopped := 0
	for _, service := range s.Services {
		counts[serviceState(service).State.Health]++
		if service.Stopped {
			stopped++
		}
	}
	switch {
	case stopped == len(s.Services):
		return state{model.Inactive, "stopped"}
	case counts[model.Failed] > 0:
		troubled := counts[model.Failed] + counts[model.Waiting]
		return state{model.Failed, plural(troubled, "service has a problem", "services have problems")}
	case counts[model.Waiting] > 0:
		return state{model.Waiting, plural(counts[model.Waiting], "service is not ready", "services are not ready")}
	case s.Running > 0 && stopped > 0:
		return state{model.Healthy, fmt.Sprintf("running, %d stopped", stopped)}
	case s.Running > 0:
		return state{model.Healthy, "running"}
	}
	return state{model.Inactive, "no task runs"}
}

func stackText(s *stack) string { return text(s.Name, s.State.Word, strings.Join(s.Ports, " ")) }

func stackPageOf(v *model.View, s *stack, mayDeploy bool) stackPage {
	isBusy := s.Deployment != nil && s.Deployment.Running()
	p := stackPage{stack: s, MayDeploy: mayDeploy && !isBusy, Snapshot: snapshotRowOf(v, s.Name)}
	members, isMember := map[string][]string{}, map[string]bool{}
	for _, service := range s.Services {
		isMember[service.Name] = true
		for _, network := range service.Networks {
			members[network] = append(members[network], service.Name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(members)) {
		p.Networks = append(p.Networks, stackNetwork{name, members[name]})
	}
	for _, volume := range v.Volumes {
		if slices.ContainsFunc(volume.UsedBy, func(user string) bool { return isMember[user] }) {
			p.Volumes = append(p.Volumes, volume)
		}
	}
	p.Picture = pictureOf(v, s, p.Networks)
	return p
}

// nodesOf returns the names of the first nodes on which a service has active tasks.
func nodesOf(s *model.Service) []string {
	const most = 5
	names := map[string]bool{}
	for _, t := range s.Tasks {
		if t.Active() && t.Node != nil && !t.Lost() {
			names[t.Node.Name] = true
		}
	}
	return words.First(slices.Sorted(maps.Keys(names)), most)
}

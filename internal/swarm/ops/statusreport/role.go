package statusreport

import (
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/model/doctorreport"
	"github.com/skep/skep/internal/swarm/model/finding"
	"github.com/skep/skep/internal/swarm/model/swarmstatus"
)

// Limit removes from a result of New what a user may not see. A user other than an admin keeps the stacks of the role, and the
// faults of their services and their data. All other findings may name other stacks, paths of the machines, or receivers.
func Limit(status *swarmstatus.Status, u *access.User) {
	if u.IsAdmin() {
		return
	}
	sees := func(name string, isService bool) bool {
		return u.SeesAll() || !isService && u.Sees(map[string]string{swarmv1.LabelStack: name})
	}
	status.Stacks = slices.DeleteFunc(status.Stacks, func(s swarmstatus.Stack) bool { return !sees(s.Name, s.IsService) })
	status.Outages = slices.DeleteFunc(status.Outages, func(o doctorreport.Outage) bool { return !sees(o.Name, o.IsService) })
	owners := map[string]bool{}
	for _, stack := range status.Stacks {
		owners[stack.Forecast.Title()] = true
		for _, s := range stack.Services {
			owners[finding.OfService(s.Name)] = true
		}
	}
	isHidden := func(f finding.Finding) bool {
		return !owners[f.Scope.Owner] || f.Check != finding.Replicas && f.Check != finding.Volume
	}
	all := len(status.Faults)
	status.Faults = slices.DeleteFunc(status.Faults, isHidden)
	status.HiddenFaults = all - len(status.Faults)
	status.Advice = slices.DeleteFunc(status.Advice, isHidden)
	for i, stack := range status.Stacks {
		status.Stacks[i].Faults = slices.DeleteFunc(stack.Faults, isHidden)
		status.Stacks[i].Advice = slices.DeleteFunc(stack.Advice, isHidden)
	}
	status.Receivers = []swarmstatus.Receiver{}
	for _, n := range status.Nodes {
		if n.Disk != nil {
			n.Disk.Dir = ""
		}
	}
}

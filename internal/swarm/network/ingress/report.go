package ingress

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/finding"
)

const (
	// overloadTime is how long lost connections remain a finding.
	overloadTime = 10 * time.Minute
	// maxFailures is how many ports that do not work for other reasons than a conflict are findings.
	maxFailures = 10
)

// overload is the last time that this process has lacked the resources for a connection.
type overload struct {
	at     time.Time
	reason string
}

// Conflicts returns the first published ports that other programs use. The result must not be modified.
func (i *Ingress) Conflicts() []extension.PortConflict {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.reported
}

// Predict returns the conflicts that ports would have on this machine. It takes the addresses of each port; nil
// means all.
func (i *Ingress) Predict(service string, ports map[Port][]netip.Addr) (all []extension.PortConflict) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.machine = nil
	for _, at := range slices.SortedFunc(maps.Keys(ports), Port.compare) {
		if c, ok := i.describe(at, service, ports[at], i.examine().listeners[at.Network][at.Number]); ok {
			all = append(all, c)
		}
	}
	return all[:min(len(all), extension.MaxPortConflicts)]
}

// report stores and posts the problems of all ports. It returns true if some need to be checked again.
func (i *Ingress) report() (pending bool) {
	i.mu.Lock()
	unlock := sync.OnceFunc(i.mu.Unlock)
	defer unlock()
	records, conflicts, found := i.records(), i.currentConflicts(), i.failures()
	pending = len(i.conflicts) > 0
	if !slices.Equal(conflicts, i.reported) {
		i.reported = conflicts
		i.conflictsChanged.Notify()
	}
	unlock()
	if err := i.save(records); err != nil {
		found = append(found, finding.Finding{
			Check:  finding.Port,
			Cause:  fmt.Sprintf("After a reboot, a service may take the port of another program: %v.", err),
			Remedy: "Make room in skep's state directory, or make it writable.",
		})
	}
	if last := i.overload.Load(); last != nil && time.Since(last.at) < overloadTime {
		found = append(found, finding.Finding{
			Check:  finding.Port,
			Cause:  fmt.Sprintf("Published ports have lost connections in the last ten minutes: %s.", last.reason),
			Remedy: "Raise skep's limit of open files (LimitNOFILE), and check the machine's memory.",
		})
	}
	for _, c := range conflicts {
		found = append(found, finding.Finding{Check: finding.Port, Cause: c.Cause("this node"), Remedy: c.Remedy()})
	}
	i.findings.Replace("ports", found...)
	return pending || len(found) > 0
}

func (i *Ingress) recordOverload(reason string) {
	now := time.Now()
	if last := i.overload.Swap(&overload{now, reason}); last == nil || now.Sub(last.at) >= overloadTime {
		i.problemsChanged.Notify()
	}
}

// currentConflicts returns the first conflicts of published ports. i.mu is held here and in the functions below.
func (i *Ingress) currentConflicts() (all []extension.PortConflict) {
	for _, at := range slices.SortedFunc(maps.Keys(i.conflicts), Port.compare) {
		c := i.conflicts[at]
		isPublished := c.service != "" && (i.ports[at] != nil || i.publishers[at] == c.service)
		if described, ok := i.describe(at, c.service, c.bound, c.held()); ok && isPublished {
			all = append(all, described)
		}
	}
	return all[:min(len(all), extension.MaxPortConflicts)]
}

func (i *Ingress) describe(
	at Port, service string, bound []netip.Addr, program addresses,
) (extension.PortConflict, bool) {
	outcome, overlaps := program.outcome(bound, i.examine().local)
	if i.isKept(at, service) && program.external().overlaps(bound) {
		outcome = extension.PortOfService
	}
	return extension.PortConflict{Protocol: at.Network, Number: at.Number, Outcome: outcome}, overlaps
}

// failures returns findings about the first ports that cannot be opened, or do not lead to one of their tasks.
func (i *Ingress) failures() (found []finding.Finding) {
	byPort := map[Port]finding.Finding{}
	for at, p := range i.ports {
		if p.openErr != nil {
			byPort[at] = finding.Finding{
				Check:  finding.Port,
				Cause:  fmt.Sprintf("The published port %s cannot be opened on this node: %v.", at, p.openErr),
				Remedy: "Remove the cause, or publish another port; skep retries every second.",
			}
		}
	}
	for _, m := range i.tasks {
		for at, to := range m.Ports {
			if why := i.unsupported(at, to); why != "" {
				byPort[at] = finding.Finding{
					Check:  finding.Port,
					Cause:  fmt.Sprintf("The published port %s does not lead to a task on this node: %s.", at, why),
					Remedy: "Give the service an overlay network that is not internal, or publish the port in host mode.",
				}
			}
		}
	}
	for _, at := range slices.SortedFunc(maps.Keys(byPort), Port.compare) {
		found = append(found, byPort[at])
	}
	return found[:min(len(found), maxFailures)]
}

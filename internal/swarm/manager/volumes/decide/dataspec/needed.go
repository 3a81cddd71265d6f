package dataspec

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/volumespec"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/swarm/model/template"
)

// IsNeeded reports whether a prune must keep a volume on a node: it is being moved, its record may be outdated, or a
// service names it in its current or previous version, or in a task. That holds for each copy.
// Data that an import or a standby has left under an older name may be the last good copy, and is always kept. So is
// the copy with the writes that a failover has lost.
func IsNeeded(v *store.View, nodeID, volume string) bool {
	if !localvolume.OlderSince(volume).IsZero() {
		return true
	}
	volume = cmp.Or(volumespec.Original(volume), volume)
	if r := records.Get(v, volume); r != nil && (r.Move != nil || r.Unverified || records.HasLostWrites(v, r, r.CopyOn(nodeID))) {
		return true
	}
	n := v.Nodes.Get(nodeID)
	for s := range v.Services.Unordered() {
		isAnonymous := slices.ContainsFunc(s.GetAnonymousVolumes(), records.HasName(volume))
		if isAnonymous || specNames(s, s.GetSpec(), n, volume) || specNames(s, s.GetPreviousSpec(), n, volume) {
			return true
		}
	}
	return len(records.Users(v)[volume]) > 0
}

// anySlot stands for all slots in the value of a template.
const anySlot = 918273645

// specNames reports whether a new task of a spec would mount a volume on a node, in any slot.
func specNames(s *swarmv1.Service, spec *swarmv1.ServiceSpec, n *swarmv1.Node, volume string) bool {
	sample := &swarmv1.Task{ServiceId: s.GetId(), ServiceAnnotations: spec.GetAnnotations(), NodeId: n.GetId()}
	if !tasks.IsGlobal(s) {
		sample.Slot = anySlot
	}
	templates := template.NameBudget(template.NewContext(sample, n.GetDescription()))
	for _, m := range spec.GetTask().GetContainer().GetMounts() {
		matches := m.GetSource() == volume
		if m.GetType() == swarmv1.Mount_VOLUME && strings.Contains(m.GetSource(), "{{") {
			name, _ := templates.Fill(m.GetSource()) // no task starts with an invalid template
			pattern := strings.ReplaceAll(regexp.QuoteMeta(name), strconv.Itoa(anySlot), "[0-9]+")
			matches, _ = regexp.MatchString("^"+pattern+"$", volume)
		}
		if matches {
			return true
		}
	}
	return false
}

package tasksite

import (
	"slices"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// TakenOver reports whether an automatic failover has taken some data from a task. The task has then ended or is fenced, so no
// successor waits for it. Its node may be up, and still unable to report its end.
func TakenOver(v *store.View, t *swarmv1.Task) bool {
	if !localvolume.MayHaveMounts(t) {
		return false
	}
	mounts := localvolume.MountsOf(v.Services.Get(t.GetServiceId()), t)
	return slices.ContainsFunc(mounts, func(m localvolume.Mount) bool { return m.Writes && hasTakenOver(v, t, m.Name) })
}

// hasTakenOver is TakenOver for one volume.
func hasTakenOver(v *store.View, t *swarmv1.Task, volume string) bool {
	r := records.Get(v, volume)
	if r == nil || r.Node.ID == t.GetNodeId() {
		return false
	}
	return slices.ContainsFunc(records.Failovers(v), func(f *localvolume.Failover) bool {
		isFromTask := f.From.ID == t.GetNodeId() && !t.GetMeta().GetCreatedAt().AsTime().After(f.At)
		return f.IsAutomatic && isFromTask && f.LostCopy(r) != nil
	})
}

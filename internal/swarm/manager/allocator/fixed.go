package allocator

import (
	"slices"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/tasks"
)

// requestedBy returns the addresses that a task requests in a network. Nodes write the attachments of containers, so
// only Addresses counts there, which has limits.
func requestedBy(t *swarmv1.Task, c *swarmv1.NetworkAttachmentConfig) []string {
	if t.GetServiceId() == "" {
		return c.GetAddresses()
	}
	return slices.Concat(c.GetAddresses(), extension.FixedAddresses(c.GetDriverAttachmentOpts()))
}

// detachLost releases the addresses of the replaced tasks of t's service on nodes that are down, if t has fixed
// addresses. It would otherwise wait until such a node returns.
func (al *allocations) detachLost(tx *store.Tx, t *swarmv1.Task, now time.Time) error {
	if t.GetServiceId() == "" || !hasFixedAddresses(t) {
		return nil
	}
	for _, old := range slices.Collect(tx.Tasks.ByService(t.GetServiceId())) {
		if al.leases[old.GetId()] == nil || tasks.Wanted(old) || !tasks.NodeDown(tx.Nodes.Get(old.GetNodeId())) {
			continue
		}
		old = store.Copy(old)
		old.Networks = nil
		notes := extension.NotesOf(old)
		notes.StopDeferred = false // the task cannot come back without its addresses
		extension.SetNotes(old, notes)
		if err := tx.Update(old); err != nil {
			return err
		}
		al.invalidateOnDiscard(tx)
		al.release(old.GetId(), now)
	}
	return nil
}

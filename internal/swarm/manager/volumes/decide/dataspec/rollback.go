package dataspec

import (
	"cmp"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/history"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// RolledBack returns the spec and version that s has after a rollback to its previous spec.
//
// Tasks that the update has not reached are up to date again, because they have the previous version. So a spec with
// other mounts or constraints than those tasks needs a new version.
func RolledBack(v *store.View, s *swarmv1.Service) (*swarmv1.ServiceSpec, *swarmv1.Version) {
	home := func(name string) *swarmv1.Node {
		return v.Nodes.Get(cmp.Or(records.Get(v, name), &localvolume.Record{}).Node.ID)
	}
	spec := history.Present{Service: s, Home: home}.Restore(skeplabel.KeepReplicas(s.GetPreviousSpec(), s.GetSpec()))
	if !proto.Equal(spec.GetTask(), s.GetPreviousSpec().GetTask()) {
		return spec, &swarmv1.Version{Index: s.GetMeta().GetVersion().GetIndex()}
	}
	spec.Task = s.GetPreviousSpec().GetTask() // the tasks share it
	return spec, s.GetPreviousSpecVersion()
}

// Package datawarning has the warnings that managers give after a change of a service, and that clients show before it.
// The package is PURE.
package datawarning

import (
	"fmt"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// OfScaling returns the warnings about the local volumes of a service that goes from one replica to several, or back.
// old is nil for a new service.
func OfScaling(old, s *swarmv1.Service) []string {
	var all []string
	shared := skeplabel.SharesData(old.GetSpec().GetAnnotations())
	shares := skeplabel.SharesData(s.GetSpec().GetAnnotations())
	if warning := localvolume.SecondWriterWarning(old, s); warning != "" {
		all = append(all, warning)
	}
	if volume := localvolume.NewlyShared(old, s); volume != "" && !shares {
		all = append(all, fmt.Sprintf("several replicas now use the local volume %s: the first stays with its data, "+
			"those on its node write to the same files, which damages a database, "+
			"and those on other nodes get separate volumes without it; "+
			"for a volume for each replica, put {{.Task.Slot}} into the name", volume))
	}
	if volume := localvolume.NewlyShared(s, old); volume != "" && !shared {
		all = append(all, fmt.Sprintf("several replicas have used the local volume %s, so nodes may have different data: "+
			"the first replica keeps its copy, and skep volume ls shows the others", volume))
	}
	return all
}

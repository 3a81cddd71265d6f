package storetest

import (
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// MakeTooOld changes the description of a node with skep to that of a version that managers do not work with.
func MakeTooOld(d *swarmv1.NodeDescription) {
	d.Engine.Labels = map[string]string{skeplabel.Version: "0.4.0"}
}

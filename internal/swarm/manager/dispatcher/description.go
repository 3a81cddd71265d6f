package dispatcher

import (
	"strings"
	"time"
	"unicode"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/reported"
	"github.com/skep/skep/internal/swarm/model/extension"
)

const (
	// maxDescription is the largest node description in bytes, far above what engines send.
	maxDescription = 256 << 10
	// maxHostname is the longest DNS name in bytes. The hostname of each node is sent to all others.
	maxHostname = 255
	// maxKeys is the number of WireGuard keys of a node: the current one, and another during a rotation.
	maxKeys = 2
)

// checkDescription returns an error if node n must not describe itself with d, and removes the unknown
// fields of d. Conflicts with other nodes are resolved when d is stored: see claimIndex.admit.
func (r *leaderState) checkDescription(n *swarmv1.Node, d *swarmv1.NodeDescription) error {
	if d == nil {
		return nil
	}
	if d.SizeVT() > maxDescription {
		return status.Errorf(codes.InvalidArgument, "the description of the node has more than %d bytes", maxDescription)
	}
	reported.DropUnknown(d)
	switch {
	case proto.Equal(n.GetDescription(), d):
		return nil
	case len(d.GetHostname()) > maxHostname || strings.ContainsFunc(d.GetHostname(), unicode.IsControl):
		return status.Errorf(codes.InvalidArgument,
			"the hostname has control characters or more than %d bytes: rename this machine", maxHostname)
	case countKeys(d) > maxKeys:
		return status.Errorf(codes.InvalidArgument, "the description of the node has more than %d keys", maxKeys)
	case extension.CapabilitiesOf(n.GetDescription()).Skep && !extension.CapabilitiesOf(d).Skep:
		// One engine without skep makes new networks those of engines, which skep's nodes cannot use.
		return status.Error(codes.InvalidArgument,
			"this node has joined with skep, and cannot become a Docker Engine's: let it leave, then join again")
	}
	return r.writes.Allow(n.GetId(), n.SizeVT()+d.SizeVT(), time.Now())
}

func countKeys(d *swarmv1.NodeDescription) (keys int) {
	for c := range claimsOf(d) {
		if c.key {
			keys++
		}
	}
	return keys
}

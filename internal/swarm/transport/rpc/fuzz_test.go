package rpc_test

import (
	"testing"

	"google.golang.org/grpc/metadata"

	"github.com/skep/skep/internal/swarm/transport/ca"
	"github.com/skep/skep/internal/swarm/transport/rpc"
)

func FuzzForwardedIdentity_isANodeOfTheSwarmOrAnonymous(f *testing.F) {
	f.Add("true", "w1", "ours", ca.WorkerName, "10.0.0.1:1")
	f.Add("true", "removed", "ours", ca.ManagerName, "")
	f.Add("true", "", "", "", "")
	f.Add("false", "w1", "theirs", "", "")
	f.Fuzz(func(t *testing.T, forwarded, cn, org, ou, addr string) {
		c, err := rpc.IdentifyForwarded(metadata.MD{
			"forwarded_cert": {forwarded}, "forwarded_cert_cn": {cn}, "forwarded_cert_org": {org}, "forwarded_cert_ou": {ou}, "remote_addr": {addr},
		})
		switch {
		case err != nil:
			return
		case c.ForwardedBy != "m1":
			t.Errorf("%+v lacks the forwarding manager", c)
		case c.Anonymous && (c.NodeID != "" || cn != "" || org != "" || ou != ""):
			t.Errorf("a caller with an identity was accepted as anonymous: %+v", c)
		case !c.Anonymous && (c.ClusterID != "ours" || c.NodeID == "" || c.NodeID == "removed"):
			t.Errorf("an invalid identity was accepted: %+v", c)
		case !c.Anonymous && c.Role == manager && ou != ca.ManagerName && forwarded == "true":
			t.Errorf("%q was accepted as a manager's role", ou)
		}
		if forwarded != "true" {
			return
		}
		again, err := rpc.IdentifyForwarded(rpc.ForwardedMetadata(c))
		if err != nil || again != c {
			t.Errorf("the forwarded identity %+v was parsed as %+v, %v", c, again, err)
		}
	})
}

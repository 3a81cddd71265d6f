package dispatcher_test

import (
	"testing"
	"testing/synctest"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func TestSession_afterAnOutageOfTheNetworkGivesTheOtherNodesTimeToReturn(t *testing.T) {
	for name, c := range map[string]struct {
		sessionID string
		want      swarmv1.NodeStatus_State
	}{
		"the node has run all along": {"earlier", swarmv1.NodeStatus_DISCONNECTED},
		"the node has restarted":     {"", swarmv1.NodeStatus_DOWN},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := swarm(t, 2, swarmv1.NodeStatus_READY)
				d, stop := lead(t, s)
				defer stop()
				<-time.After(time.Minute)
				session(d, "n0", c.sessionID)
				synctest.Wait()
				if got := state(s, "n1"); got != c.want {
					t.Errorf("when the first node is back, the other one is %v, want %v", got, c.want)
				}
				<-time.After(13 * time.Second)
				if got := state(s, "n1"); got != swarmv1.NodeStatus_DOWN {
					t.Errorf("the node that stays away is %v", got)
				}
			})
		})
	}
}

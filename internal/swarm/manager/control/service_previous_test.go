package control_test

import (
	"testing"

	"google.golang.org/grpc/codes"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func TestUpdateService_explainsARollbackToARemovedNetwork(t *testing.T) {
	s := newSwarm(t)
	network := createNetwork(t, s, "back")
	id := s.service(t, webSpec("web", onNetworks("back"))).GetId()
	must[*swarmv1.Service](t)(s.updateServiceSpec(t, id, webSpec("web")))
	s.remove(t, network)
	const rest = " not found: the previous version of service web uses it, and it has been removed, so the service " +
		"cannot be rolled back; a new network with the same name does not count. Set the previous values with " +
		"docker service update (docker service inspect shows them as PreviousSpec), or deploy them again"

	_, err := s.rollBack(t, id)
	wantError(t, err, codes.NotFound, "network "+network.GetId()+rest)

	s.add(t, &swarmv1.Task{Id: "old", ServiceId: id, Networks: []*swarmv1.NetworkAttachment{{Network: network}}})
	createNetwork(t, s, "back")
	_, err = s.rollBack(t, id)
	wantError(t, err, codes.NotFound, "network back ("+network.GetId()+")"+rest)
}

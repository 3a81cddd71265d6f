package takeover

import (
	"context"
	"fmt"
	"net"
	"slices"

	api "github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/skepclient"
	"github.com/skep/skep/internal/swarm/model/wire"
)

// listen moves the manager of this machine's skep to another port while it runs. An engine learns addresses only in
// a session, and has none for some seconds after its demotion. So OtherPort stays open for a while.
func (v *view) listen(ctx context.Context, port string) error {
	request := wire.ListenRequest{ListenAddr: net.JoinHostPort("0.0.0.0", port)}
	if other := v.takeover.OtherPort; port != other {
		request.TemporaryAddr = net.JoinHostPort("0.0.0.0", other)
	}
	return skepclient.New(v.takeover.skep).Listen(ctx, request)
}

// engineLacksAddress reports whether this machine's engine is in the swarm, and has yet to learn the final address
// of this machine's manager.
func (v *view) engineLacksAddress() bool {
	own, engine := v.node(v.skep), v.node(v.engine.NodeID)
	if engine == nil || isSkep(engine) || portOf(own) != v.takeover.Port {
		return false
	}
	return !slices.Contains(v.engine.RemoteManagers, api.Peer{NodeID: own.ID, Addr: own.ManagerStatus.Addr})
}

// reopenOtherPort lets this machine's engine connect to the address that it knows. It always returns an error, so
// that the loop repeats it for a limited time, or until the engine has learned the final address.
func (v *view) reopenOtherPort(ctx context.Context) error {
	err := skepclient.New(v.takeover.skep).Listen(ctx, wire.ListenRequest{TemporaryAddr: net.JoinHostPort("0.0.0.0", v.takeover.OtherPort)})
	if err != nil {
		return fmt.Errorf("open port %s for this machine's engine: %w", v.takeover.OtherPort, err)
	}
	return fmt.Errorf("the engine of %s has not learned the manager's address %s: see its log, and run skep takeover "+
		"again; if that fails, too, let the engine leave the swarm and join again, which ends its tasks",
		name(v.node(v.engine.NodeID)), v.node(v.skep).ManagerStatus.Addr)
}

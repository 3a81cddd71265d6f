package takeover

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"

	api "github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/docker/dockerhost"
)

const maxMessage = 64 << 10 // bytes of an error message

// listenRequest is the body of POST /swarm/listen. Docker's client does not have this request.
type listenRequest struct {
	ListenAddr    string `json:",omitempty"`
	TemporaryAddr string `json:",omitempty"`
}

// listen moves the manager of this machine's skep to another port while it runs. An engine learns addresses only in
// a session, and has none for some seconds after its demotion. So OtherPort stays open for a while.
func (v *view) listen(ctx context.Context, port string) error {
	request := listenRequest{ListenAddr: net.JoinHostPort("0.0.0.0", port)}
	if other := v.takeover.OtherPort; port != other {
		request.TemporaryAddr = net.JoinHostPort("0.0.0.0", other)
	}
	return v.postListen(ctx, request)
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
	err := v.postListen(ctx, listenRequest{TemporaryAddr: net.JoinHostPort("0.0.0.0", v.takeover.OtherPort)})
	if err != nil {
		return fmt.Errorf("open port %s for this machine's engine: %w", v.takeover.OtherPort, err)
	}
	return fmt.Errorf("the engine of %s has not learned the manager's address %s: see its log, and run skep takeover "+
		"again; if that fails, too, let the engine leave the swarm and join again, which ends its tasks",
		name(v.node(v.engine.NodeID)), v.node(v.skep).ManagerStatus.Addr)
}

func (v *view) postListen(ctx context.Context, request listenRequest) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://skep/swarm/listen", bytes.NewReader(body))
	if err != nil {
		return err
	}
	r.Header.Set("Content-Type", "application/json")
	resp, err := dockerhost.RawClient(v.takeover.skep).Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode < http.StatusBadRequest {
		return nil
	}
	var refusal struct{ Message string }
	if json.NewDecoder(io.LimitReader(resp.Body, maxMessage)).Decode(&refusal) != nil || refusal.Message == "" {
		return fmt.Errorf("skep answered %s", resp.Status)
	}
	return errors.New(refusal.Message)
}

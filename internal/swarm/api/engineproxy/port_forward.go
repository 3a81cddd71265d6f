package engineproxy

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/rawstream"
	"github.com/skep/skep/internal/swarm/network/sandbox"
)

// forwardedContainer returns the container of a request for POST /containers/NAME/forward.
func forwardedContainer(r *http.Request) (name string, ok bool) {
	_, path, _ := apiversion.CutPath(r.URL.Path)
	name, isContainer := strings.CutPrefix(path, "/containers/")
	name, isForward := strings.CutSuffix(name, "/forward")
	return name, r.Method == http.MethodPost && isContainer && isForward
}

// forwardPort turns a request into a TCP connection to a port of a container on this node. A request without an
// upgrade is only checked: some programs, such as debuggers, accept just one connection.
func (p *Proxy) forwardPort(w http.ResponseWriter, r *http.Request, name string) error {
	port, err := strconv.ParseUint(r.URL.Query().Get("port"), 10, 16)
	if err != nil || port == 0 {
		return dockerapi.Invalid("port must be a number from 1 to 65535")
	}
	ctx, cancel := shortContext(r)
	defer cancel()
	c, err := p.engine.inspect(ctx, name)
	switch {
	case err != nil:
		return err
	case c.State == nil || !c.State.Running || c.NetworkSettings == nil || c.NetworkSettings.SandboxKey == "":
		return errdefs.ErrConflict.WithMessage("the container " + name + " does not run, or has no network of its own")
	case !mayBecomeStream(r):
		w.WriteHeader(http.StatusNoContent)
		return nil
	}
	conn, err := sandbox.Dial(ctx, c.NetworkSettings.SandboxKey, addressesOf(c), uint16(port))
	if err != nil {
		text := fmt.Sprintf("%s accepts no connection on port %d: %v", strings.TrimPrefix(c.Name, "/"), port, err)
		return errdefs.ErrConflict.WithMessage(text)
	}
	defer conn.Close()
	upgraded := &http.Response{Status: "101 UPGRADED", Header: http.Header{"Connection": {"Upgrade"}, "Upgrade": {"tcp"}}}
	return rawstream.Serve(rawstream.StopOf(r), w, upgraded, conn, conn)
}

// addressesOf returns the addresses of a container. Loopback comes last, because databases ask its clients for no
// password, and each account on the client's machine can use a forwarded port.
func addressesOf(c *container.InspectResponse) (all []netip.Addr) {
	for _, endpoint := range c.NetworkSettings.Networks {
		if endpoint != nil && endpoint.IPAddress.IsValid() {
			all = append(all, endpoint.IPAddress)
		}
	}
	slices.SortFunc(all, netip.Addr.Compare)
	return append(all, netip.MustParseAddr("127.0.0.1"), netip.IPv6Loopback())
}

// inspect returns a container of the engine.
func (u *upstream) inspect(ctx context.Context, name string) (*container.InspectResponse, error) {
	body, err := u.get(ctx, "/containers/"+url.PathEscape(name)+"/json", nil)
	if err != nil {
		return nil, err
	}
	found := &container.InspectResponse{}
	return found, json.Unmarshal(body, found)
}

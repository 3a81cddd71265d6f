package driver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/docker/go-plugins-helpers/network"
	"github.com/docker/go-plugins-helpers/sdk"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Name is the name of the network driver and of the IPAM driver.
const Name = "skep"

// These are the options of a network of the swarm in the engine.
const (
	OptionNetwork = "skep.network" // the swarm's ID of it
	OptionVNI     = "skep.vni"
	OptionSealed  = "encrypted"
	OptionMTU     = swarmv1.OptionMTU
)

const (
	maxRequest = 1 << 20 // bytes
	// The engine sends one request at a time, and blocks until it is answered.
	callTimeout = 20 * time.Second
)

// Listen opens the plugin's socket in the directory where the engine looks for plugins, by
// default /run/docker/plugins.
func Listen(dir string) (net.Listener, error) {
	path := filepath.Join(dir, Name+".sock")
	if conn, err := net.Dial("unix", path); err == nil {
		conn.Close()
		return nil, fmt.Errorf("another skep process serves %s: only one can manage this engine's networks", path)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, fmt.Errorf("open the engine's plugin socket: %w", err)
	}
	_ = os.Remove(path)
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, fmt.Errorf("open the engine's plugin socket: %w", err)
	}
	if err := os.Chmod(path, 0o600); err != nil {
		l.Close()
		return nil, fmt.Errorf("open the engine's plugin socket: %w", err)
	}
	return l, nil
}

// Serve handles the engine's requests until ctx is done.
func (d *Driver) Serve(ctx context.Context, l net.Listener) error {
	var calls sync.WaitGroup
	defer calls.Wait() // ctx ends them too
	handler := d.handler()
	counted := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		calls.Add(1)
		defer calls.Done()
		handler.ServeHTTP(w, r)
	})
	server := &http.Server{Handler: counted, ReadHeaderTimeout: callTimeout, BaseContext: func(net.Listener) context.Context { return ctx }}
	over := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(over)
		late, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		if server.Shutdown(late) != nil {
			_ = server.Close()
		}
	})
	err := server.Serve(l)
	if stop() {
		_ = server.Close()
	} else {
		<-over
	}
	if !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve the engine's plugin socket: %w", err)
	}
	return nil
}

type empty struct{}

func (d *Driver) handler() http.Handler {
	mux := http.NewServeMux()
	handle(d, mux, "/Plugin.Activate", func(context.Context, *empty) (any, error) {
		return map[string]any{"Implements": []string{"NetworkDriver", "IpamDriver"}}, nil
	})
	handle(d, mux, "/NetworkDriver.GetCapabilities", func(context.Context, *empty) (any, error) {
		// With the scope local, the engine does not involve its own swarm mode.
		return network.CapabilitiesResponse{Scope: network.LocalScope, ConnectivityScope: network.GlobalScope}, nil
	})
	handle(d, mux, "/NetworkDriver.CreateNetwork", d.createNetwork)
	handle(d, mux, "/NetworkDriver.DeleteNetwork", d.deleteNetwork)
	handle(d, mux, "/NetworkDriver.CreateEndpoint", d.createEndpoint)
	handle(d, mux, "/NetworkDriver.DeleteEndpoint", d.deleteEndpoint)
	handle(d, mux, "/NetworkDriver.Join", d.join)
	handle(d, mux, "/NetworkDriver.Leave", d.leave)
	handle(d, mux, "/NetworkDriver.EndpointOperInfo", d.endpointInfo)
	for _, path := range []string{"DiscoverNew", "DiscoverDelete", "ProgramExternalConnectivity", "RevokeExternalConnectivity"} {
		handle(d, mux, "/NetworkDriver."+path, func(context.Context, *empty) (any, error) { return empty{}, nil })
	}
	d.addressRoutes(mux)
	return mux
}

// handle registers the handler of one plugin call.
func handle[Request any](d *Driver, mux *http.ServeMux, path string, do func(context.Context, *Request) (any, error)) {
	mux.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
		asked := new(Request)
		if r.ContentLength != 0 {
			if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxRequest)).Decode(asked); err != nil {
				http.Error(w, err.Error(), http.StatusBadRequest)
				return
			}
		}
		ctx, cancel := context.WithTimeout(r.Context(), callTimeout)
		defer cancel()
		began := time.Now()
		result, err := do(ctx, asked)
		d.log.Debug("handled a plugin request of the engine", "call", path, "asked", asked, "err", err, "took", time.Since(began))
		if err != nil {
			result = network.ErrorResponse{Err: err.Error()}
		}
		sdk.EncodeResponse(w, result, err != nil)
	})
}

// genericOptions is the key under which the engine passes the options of a network.
const genericOptions = "com.docker.network.generic"

func (d *Driver) createNetwork(_ context.Context, r *network.CreateNetworkRequest) (any, error) {
	n, err := networkOf(r)
	if err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.claimVNI(n); err != nil {
		return nil, err
	}
	err = d.build(n)
	if err == nil {
		d.networks[n.Engine] = n
		err = d.saveNetworks()
	}
	if err != nil {
		delete(d.networks, n.Engine)
		_ = d.removeLinks(n)
		return nil, err
	}
	return empty{}, nil
}

// networkOf parses the engine's request to create a network.
func networkOf(r *network.CreateNetworkRequest) (*Network, error) {
	options, _ := r.Options[genericOptions].(map[string]any)
	option := func(key string) string { s, _ := options[key].(string); return s }
	n := &Network{ID: option(OptionNetwork), Engine: r.NetworkID}
	if n.ID == "" {
		return nil, errors.New(`networks of this driver belong to a swarm: create them on a manager with "docker network create --driver overlay"`)
	}
	vni, err := strconv.ParseUint(option(OptionVNI), 10, 24)
	if err != nil || vni == 0 {
		return nil, fmt.Errorf("option %s: %q is no VXLAN ID", OptionVNI, option(OptionVNI))
	}
	n.VNI = uint32(vni)
	_, n.Sealed = options[OptionSealed]
	n.MTU, err = swarmv1.ParseMTU(option(OptionMTU))
	if err != nil {
		return nil, err
	}
	for _, data := range append(r.IPv4Data, r.IPv6Data...) {
		subnet, err := subnetOf(data)
		if err != nil {
			return nil, err
		}
		n.Subnets = append(n.Subnets, subnet)
	}
	return n, nil
}

func subnetOf(data *network.IPAMData) (s Subnet, err error) {
	if data == nil {
		return s, errors.New("subnet: missing in the engine's request")
	}
	if s.Prefix, err = netip.ParsePrefix(data.Pool); err != nil {
		return s, fmt.Errorf("subnet: %w", err)
	}
	if data.Gateway != "" {
		gateway, err := netip.ParsePrefix(data.Gateway)
		if err != nil {
			return s, fmt.Errorf("gateway: %w", err)
		}
		s.Gateway = gateway.Addr()
	}
	return s, nil
}

func (d *Driver) deleteNetwork(_ context.Context, r *network.DeleteNetworkRequest) (any, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := d.networks[r.NetworkID]
	if n == nil {
		return empty{}, nil
	}
	if err := d.removeLinks(n); err != nil {
		return nil, err
	}
	delete(d.networks, r.NetworkID)
	if err := d.saveNetworks(); err != nil {
		d.networks[r.NetworkID] = n // the engine retries
		return nil, err
	}
	return empty{}, nil
}

func (d *Driver) createEndpoint(_ context.Context, r *network.CreateEndpointRequest) (any, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := d.networks[r.NetworkID]
	if n == nil {
		return nil, fmt.Errorf("network %s is unknown on this node: remove it and the containers that use it", r.NetworkID)
	}
	e := &Endpoint{ID: r.EndpointID, Network: n.ID}
	given := r.Interface
	if given == nil {
		given = &network.EndpointInterface{}
	}
	for _, address := range []string{given.Address, given.AddressIPv6} {
		if address == "" {
			continue
		}
		p, err := netip.ParsePrefix(address)
		if err != nil {
			return nil, fmt.Errorf("address: %w", err)
		}
		e.Addresses = append(e.Addresses, p.Addr())
	}
	if len(e.Addresses) == 0 {
		return nil, fmt.Errorf("endpoint %s has no address", r.EndpointID)
	}
	mac := MACOf(e.Addresses).String()
	if given.MacAddress != "" && given.MacAddress != mac {
		return nil, fmt.Errorf("the MAC address of a container in a network of the swarm is derived from its IP address, here %s: omit --mac-address", mac)
	}
	d.endpoints[e.ID] = e
	if err := d.saveEndpoints(); err != nil {
		delete(d.endpoints, e.ID)
		return nil, err
	}
	answer := network.CreateEndpointResponse{Interface: &network.EndpointInterface{}}
	if given.MacAddress == "" {
		answer.Interface.MacAddress = mac
	}
	return answer, nil
}

func (d *Driver) deleteEndpoint(_ context.Context, r *network.DeleteEndpointRequest) (any, error) {
	d.removeInterface(r.EndpointID)
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.endpoints, r.EndpointID)
	return empty{}, d.saveEndpoints()
}

func (d *Driver) join(_ context.Context, r *network.JoinRequest) (any, error) {
	name, c, err := d.addInterface(r)
	if err != nil {
		return nil, err
	}
	if d.cfg.Joined != nil {
		d.cfg.Joined(c)
	}
	// Without a gateway in this response, the engine also connects the container to its own
	// bridge for external traffic, unless all of its networks are internal.
	return network.JoinResponse{
		InterfaceName: network.InterfaceName{SrcName: name, DstPrefix: "eth"}, StaticRoutes: d.otherSubnets(r),
	}, nil
}

// routeOnLink is the engine's type of a route without a gateway.
const routeOnLink = 1

// otherSubnets returns routes to the subnets of a network in which a container has no address. All of them
// share the network's bridge.
func (d *Driver) otherSubnets(r *network.JoinRequest) (routes []*network.StaticRoute) {
	d.mu.Lock()
	defer d.mu.Unlock()
	n, e := d.networks[r.NetworkID], d.endpoints[r.EndpointID]
	if n == nil || e == nil {
		return nil
	}
	for _, s := range n.Subnets {
		hasFamily := slices.ContainsFunc(e.Addresses, func(a netip.Addr) bool { return a.Is6() == s.Prefix.Addr().Is6() })
		if hasFamily && !slices.ContainsFunc(e.Addresses, s.Prefix.Contains) {
			routes = append(routes, &network.StaticRoute{Destination: s.Prefix.String(), RouteType: routeOnLink})
		}
	}
	return routes
}

// addInterface creates a container's interface, which the engine then moves into the
// container's namespace.
func (d *Driver) addInterface(r *network.JoinRequest) (string, Container, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	n, e := d.networks[r.NetworkID], d.endpoints[r.EndpointID]
	if n == nil || e == nil {
		return "", Container{}, fmt.Errorf("endpoint %s is unknown on this node: restart the container", r.EndpointID)
	}
	if err := d.checkUnused(e); err != nil { // again, since two containers may start at once
		return "", Container{}, err
	}
	// The links may have been lost in a reboot, or removed by hand.
	if err := d.build(n); err != nil {
		return "", Container{}, err
	}
	name, err := d.kernel.addInterface(n, e)
	if err != nil {
		return "", Container{}, err
	}
	e.Sandbox, e.joined = r.SandboxKey, time.Now()
	return name, d.container(e.Sandbox), d.saveEndpoints()
}

func (d *Driver) leave(_ context.Context, r *network.LeaveRequest) (any, error) {
	d.removeInterface(r.EndpointID)
	return empty{}, nil
}

// removeInterface removes a container's interface, which may be gone already.
func (d *Driver) removeInterface(endpoint string) {
	d.mu.Lock()
	e := d.endpoints[endpoint]
	if e != nil {
		d.kernel.removeInterface(e) // also one that an earlier process created but did not store
	}
	if e == nil || e.Sandbox == "" {
		d.mu.Unlock()
		return
	}
	sandbox := e.Sandbox
	e.Sandbox = ""
	d.removeFromHosts(e)
	if err := d.saveEndpoints(); err != nil {
		d.log.Warn("cannot store that a container has left a network; it is repeated at the next start", "err", err)
	}
	c := d.container(sandbox)
	d.mu.Unlock()
	if d.cfg.Left != nil {
		d.cfg.Left(c)
	}
}

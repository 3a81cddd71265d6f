package swarmapi

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/api/managercall"
	"github.com/skep/skep/internal/swarm/manager/control/validate"
)

// networkRequest is the body of a network create request. Addresses stay strings, because
// the manager validates them and returns the error.
type networkRequest struct {
	Name, Driver                  string
	EnableIPv4                    *bool
	EnableIPv6                    bool
	Internal, Attachable, Ingress bool
	ConfigOnly                    bool
	ConfigFrom                    *struct{ Network string }
	IPAM                          *ipamRequest
	Options, Labels               map[string]string
}

type ipamRequest struct {
	Driver  string
	Options map[string]string
	Config  []struct {
		Subnet, IPRange, Gateway string
		AuxiliaryAddresses       map[string]string
	}
}

// CreateNetwork creates a swarm network. The body is the same as for an engine's network.
func (s *Router) CreateNetwork(ctx context.Context, body []byte) (network.CreateResponse, error) {
	var out network.CreateResponse
	ctx, cancel := context.WithTimeout(ctx, managercall.Timeout)
	defer cancel()
	control, err := s.node.Control(ctx)
	if err != nil {
		return out, err
	}
	spec, err := storedNetwork(body)
	if err != nil {
		return out, err
	}
	name := spec.GetAnnotations().GetName()
	made, err := control.CreateNetwork(ctx, &swarmv1.CreateNetworkRequest{Spec: spec})
	if status.Code(err) == codes.AlreadyExists && !spec.GetIngress() {
		return out, NameTaken(name)
	}
	out.ID, out.Warning = made.GetNetwork().GetId(), validate.MTUWarning(made.GetNetwork().GetSpec())
	return out, err
}

// NameTaken is the error for a second network with the same name.
type NameTaken string

func (n NameTaken) Error() string { return "network with name " + string(n) + " already exists" }
func (NameTaken) Unwrap() error   { return errdefs.ErrConflict }

// forbiddenError is an error with status 403.
type forbiddenError string

func (f forbiddenError) Error() string { return string(f) }
func (forbiddenError) Unwrap() error   { return errdefs.ErrPermissionDenied }

func storedNetwork(body []byte) (*swarmv1.NetworkSpec, error) {
	var r networkRequest
	if err := json.Unmarshal(body, &r); err != nil {
		return nil, dockerapi.Invalid("invalid JSON: %v", err)
	}
	if slices.Contains([]string{"bridge", "host", "none", "default"}, r.Name) {
		return nil, forbiddenError(r.Name + " is a pre-defined network and cannot be created")
	}
	if r.ConfigOnly {
		return nil, dockerapi.Invalid("a network that only holds a configuration is one of a node: create it without --scope swarm and --driver overlay")
	}
	if r.EnableIPv4 != nil && !*r.EnableIPv4 {
		return nil, dockerapi.Invalid("IPv4 cannot be disabled in a network of the swarm")
	}
	spec := &swarmv1.NetworkSpec{
		Annotations:  &swarmv1.Annotations{Name: r.Name, Labels: r.Labels},
		DriverConfig: &swarmv1.Driver{Name: r.Driver, Options: r.Options},
		Ipv6Enabled:  r.EnableIPv6, Internal: r.Internal, Attachable: r.Attachable, Ingress: r.Ingress,
		Ipam: storedIPAM(r.IPAM),
	}
	if r.ConfigFrom != nil && r.ConfigFrom.Network != "" {
		spec.ConfigFrom = &swarmv1.NetworkSpec_Network{Network: r.ConfigFrom.Network}
	}
	return spec, nil
}

func storedIPAM(r *ipamRequest) *swarmv1.IPAMOptions {
	out := &swarmv1.IPAMOptions{Driver: &swarmv1.Driver{}}
	if r == nil {
		return out
	}
	out.Driver.Name, out.Driver.Options = r.Driver, r.Options
	for _, c := range r.Config {
		if c.Subnet == "" && c.IPRange == "" && c.Gateway == "" {
			continue // old clients send an empty configuration
		}
		out.Configs = append(out.Configs, &swarmv1.IPAMConfig{Subnet: c.Subnet, Range: c.IPRange, Gateway: c.Gateway, Reserved: c.AuxiliaryAddresses})
	}
	return out
}

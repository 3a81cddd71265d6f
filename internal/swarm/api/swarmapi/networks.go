package swarmapi

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/network"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/api/managercall"
	"github.com/skep/skep/internal/swarm/api/swarmapi/convert"
	"github.com/skep/skep/internal/swarm/model/history"
)

// Manages reports whether this node is a manager, which knows the swarm's networks.
func (s *Router) Manages() bool { return s.node.Local().Manager }

// Networks returns the swarm networks that match the filters, without the LabelPredefined
// ones, which the engine lists.
func (s *Router) Networks(ctx context.Context, filters apifilter.Args) ([]network.Inspect, error) {
	// Commands about the engines' networks go on without this list, so they must not wait for a leader in vain.
	if err := s.node.CheckQuorum(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, infoTimeout)
	defer cancel()
	control, all, err := s.allNetworks(ctx)
	if err != nil {
		return nil, err
	}
	var used map[string]bool
	if filters.Contains("dangling") {
		if used, err = usedNetworks(ctx, control); err != nil {
			return nil, err
		}
	}
	out := []network.Inspect{}
	for _, n := range all {
		if _, hidden := n.GetSpec().GetAnnotations().GetLabels()[convert.LabelPredefined]; hidden {
			continue
		}
		if shown := convert.Network(n); matchesNetwork(filters, shown, used) {
			out = append(out, shown)
		}
	}
	return out, nil
}

func (s *Router) allNetworks(ctx context.Context) (swarmv1.ControlClient, []*swarmv1.Network, error) {
	control, err := s.node.Control(ctx)
	if err != nil {
		return nil, nil, err
	}
	all, err := control.ListNetworks(ctx, &swarmv1.ListNetworksRequest{})
	return control, all.GetNetworks(), err
}

// Network returns a swarm network by ID, name or ID prefix. With verbose, it includes
// services, tasks and nodes. withStatus counts its addresses, and is only for users that see all stacks.
func (s *Router) Network(ctx context.Context, ref string, verbose, withStatus bool) (network.Inspect, error) {
	ctx, cancel := context.WithTimeout(ctx, infoTimeout)
	defer cancel()
	control, all, err := s.allNetworks(ctx)
	if err != nil {
		return network.Inspect{}, err
	}
	found, err := chooseNetwork(all, ref)
	if err != nil {
		return network.Inspect{}, err
	}
	out := convert.Network(found)
	if verbose || withStatus {
		err = describeNetwork(ctx, control, &out)
	}
	if !verbose {
		out.Services, out.Peers = nil, nil
	}
	if !withStatus {
		out.Status = nil
	}
	return out, err
}

func chooseNetwork(all []*swarmv1.Network, ref string) (*swarmv1.Network, error) {
	for _, is := range []func(n *swarmv1.Network) bool{
		func(n *swarmv1.Network) bool { return n.GetId() == ref },
		func(n *swarmv1.Network) bool { return n.GetSpec().GetAnnotations().GetName() == ref },
		func(n *swarmv1.Network) bool { return ref != "" && strings.HasPrefix(n.GetId(), ref) },
	} {
		var found []*swarmv1.Network
		for _, n := range all {
			if is(n) {
				found = append(found, n)
			}
		}
		switch len(found) {
		case 0:
		case 1:
			return found[0], nil
		default:
			return nil, dockerapi.Invalid("network %s is ambiguous (%d matches found)", ref, len(found))
		}
	}
	return nil, notFound{"network", ref}
}

// RemoveNetwork removes a swarm network, given by ID, name or ID prefix.
func (s *Router) RemoveNetwork(ctx context.Context, ref string) error {
	ctx, cancel := context.WithTimeout(ctx, managercall.Timeout)
	defer cancel()
	control, all, err := s.allNetworks(ctx)
	if err != nil {
		return err
	}
	n, err := chooseNetwork(all, ref)
	if err != nil {
		return err
	}
	_, err = control.RemoveNetwork(ctx, &swarmv1.RemoveNetworkRequest{NetworkId: n.GetId()})
	return err
}

// PruneNetworks removes unused swarm networks and returns their names. It never removes
// the ingress network, which services may need later, or one that the history of a stack names.
func (s *Router) PruneNetworks(ctx context.Context, filters apifilter.Args) ([]string, error) {
	before, err := pruneBefore(filters, time.Now())
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, managercall.Timeout)
	defer cancel()
	control, all, err := s.allNetworks(ctx)
	if err != nil || len(all) == 0 {
		return nil, err
	}
	deploys := &swarmv1.ListResourcesRequest_Filters{Kind: history.Kind}
	records, err := control.ListResources(ctx, &swarmv1.ListResourcesRequest{Filters: deploys})
	if err != nil {
		return nil, err
	}
	needed := history.Networks(slices.Values(records.GetResources()))
	all = slices.DeleteFunc(all, func(n *swarmv1.Network) bool { return needed[n.GetId()] != "" })
	var removed []string
	for _, n := range all {
		spec := n.GetSpec()
		_, hidden := spec.GetAnnotations().GetLabels()[convert.LabelPredefined]
		if hidden || spec.GetIngress() || !filters.MatchLabels(spec.GetAnnotations().GetLabels()) || !convert.Time(n.GetMeta().GetCreatedAt()).Before(before) {
			continue
		}
		switch _, err := control.RemoveNetwork(ctx, &swarmv1.RemoveNetworkRequest{NetworkId: n.GetId()}); status.Code(err) {
		case codes.OK:
			removed = append(removed, spec.GetAnnotations().GetName())
		case codes.FailedPrecondition, codes.NotFound: // in use, or already removed
		default:
			return removed, err
		}
	}
	return removed, nil
}

// pruneBefore returns the time of the filter until, which is a timestamp or a duration
// before now. Only objects created before it are pruned.
func pruneBefore(filters apifilter.Args, now time.Time) (time.Time, error) {
	until := filters.Get("until")
	switch len(until) {
	case 0:
		return now, nil
	case 1:
	default:
		return now, dockerapi.Invalid("more than one until filter specified")
	}
	if ago, err := time.ParseDuration(until[0]); err == nil {
		return now.Add(-ago), nil
	}
	return dockerapi.Timestamp("until", until[0])
}

// matchesNetwork applies the filters of a network list as engines do. used has the IDs of
// networks that are not dangling.
func matchesNetwork(f apifilter.Args, n network.Inspect, used map[string]bool) bool {
	if f.Contains("dangling") {
		dangling, err := f.GetBool("dangling", false)
		if err != nil || dangling == (used[n.ID] || n.Ingress) {
			return false
		}
	}
	return f.ExactMatch("driver", n.Driver) && f.ExactMatch("scope", n.Scope) && f.ExactMatch("type", "custom") &&
		f.Match("id", n.ID) && f.Match("name", n.Name) && f.MatchKVList("label", n.Labels)
}

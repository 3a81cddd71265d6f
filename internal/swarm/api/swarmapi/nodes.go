package swarmapi

import (
	"net/http"

	api "github.com/moby/moby/api/types/swarm"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/api/managercall"
	"github.com/skep/skep/internal/swarm/api/swarmapi/convert"
)

func listNodes(c call, w http.ResponseWriter, r *http.Request) error {
	filters, err := filtersOf(r, "id", "label", "membership", "name", "node.label", "role")
	if err != nil {
		return err
	}
	chosen, err := nodeFilters(filters)
	if err != nil {
		return err
	}
	all, err := c.control.ListNodes(c.ctx, &swarmv1.ListNodesRequest{Filters: chosen})
	if err != nil {
		return err
	}
	return list(w, all.GetNodes(), convert.Node)
}

func nodeFilters(f apifilter.Args) (*swarmv1.ListNodesRequest_Filters, error) {
	out := &swarmv1.ListNodesRequest_Filters{
		IdPrefixes: f.Get("id"), NamePrefixes: f.Get("name"), Labels: labelFilter(f, "label"), NodeLabels: labelFilter(f, "node.label"),
	}
	for _, given := range f.Get("role") {
		role, ok := convert.ParseEnum[swarmv1.NodeRole](swarmv1.NodeRole_value, given)
		if !ok {
			return nil, dockerapi.Invalid("Invalid role filter: '%s'", given)
		}
		out.Roles = append(out.Roles, role)
	}
	for _, given := range f.Get("membership") {
		membership, ok := convert.ParseEnum[swarmv1.NodeSpec_Membership](swarmv1.NodeSpec_Membership_value, given)
		if !ok {
			return nil, dockerapi.Invalid("Invalid membership filter: '%s'", given)
		}
		out.Memberships = append(out.Memberships, membership)
	}
	return out, nil
}

func findNode(c call) (*swarmv1.Node, error) {
	return lookup[*swarmv1.Node]{
		kind: "node",
		name: func(o *swarmv1.Node) string { return o.GetDescription().GetHostname() },
		get: func(id string) (*swarmv1.Node, error) {
			n, err := c.control.GetNode(c.ctx, &swarmv1.GetNodeRequest{NodeId: id})
			return n.GetNode(), err
		},
		list: func(names, prefixes []string) ([]*swarmv1.Node, error) {
			f := &swarmv1.ListNodesRequest_Filters{Names: names, IdPrefixes: prefixes}
			all, err := c.control.ListNodes(c.ctx, &swarmv1.ListNodesRequest{Filters: f})
			return all.GetNodes(), err
		},
	}.find(c)
}

func updateNode(c call, _ http.ResponseWriter, r *http.Request) error {
	var want api.NodeSpec
	if err := managercall.ReadBody(r, &want); err != nil {
		return err
	}
	version, err := versionOf(r, "node")
	if err != nil {
		return err
	}
	node, err := findNode(c)
	if err != nil {
		return err
	}
	spec, err := convert.StoredNodeSpec(want, node.GetSpec())
	if err != nil {
		return err
	}
	_, err = c.control.UpdateNode(c.ctx, &swarmv1.UpdateNodeRequest{NodeId: node.GetId(), NodeVersion: version, Spec: spec})
	return err
}

func removeNode(c call, _ http.ResponseWriter, r *http.Request) error {
	node, err := findNode(c)
	if err != nil {
		return err
	}
	_, err = c.control.RemoveNode(c.ctx, &swarmv1.RemoveNodeRequest{NodeId: node.GetId(), Force: dockerapi.Bool(r, "force")})
	return err
}

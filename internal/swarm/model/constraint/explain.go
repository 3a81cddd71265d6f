package constraint

import (
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Attribute returns the value of a node that a constraint compares, or "" if the node has none or the constraint
// is invalid.
func Attribute(expression string, n *swarmv1.Node) string {
	t, err := parse(expression)
	switch {
	case err != nil:
		return ""
	case t.network.IsValid():
		return n.GetStatus().GetAddr()
	}
	return t.of(n)
}

// RunsOn reports whether an image that is made for these platforms runs on a node's. Without platforms, it runs on all.
func RunsOn(platforms []*swarmv1.Platform, has *swarmv1.Platform) bool {
	for _, p := range platforms {
		if (p.GetOs() == "" || strings.EqualFold(p.GetOs(), has.GetOs())) &&
			(p.GetArchitecture() == "" || Architecture(p.GetArchitecture()) == Architecture(has.GetArchitecture())) {
			return true
		}
	}
	return len(platforms) == 0
}

// IsOnNodeLabel reports whether a constraint compares one of the labels that users give to nodes.
func IsOnNodeLabel(expression string) bool {
	_, ok := cutFold(strings.TrimSpace(expression), nodeLabels)
	return ok
}

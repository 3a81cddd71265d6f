package swarmapi

import (
	"fmt"
	"slices"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/constraint"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// oldNodesInfo returns the warning of /info about nodes with an older release.
func oldNodesInfo(nodes []*swarmv1.Node) []string {
	names := oldNodes(nodes, isOld)
	if len(names) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("WARNING: skep on %s is older than 0.2.0, and lacks features and safeguards; "+
		"see docs/upgrading.md", nodeList(names))}
}

// oldNodeWarnings returns a warning if a stored service can get tasks on nodes with an older release, and those would
// differ from the others. old is nil for a new service.
func (c call) oldNodeWarnings(old, spec *swarmv1.ServiceSpec) []string {
	all := c.releaseWarning(spec, "older than 0.2.0", isOld, differencesOnOldNodes(old, spec)...)
	if localvolume.KeepsAnonymous(&swarmv1.Service{Spec: spec}) {
		const difference = "deletes anonymous volumes, also those of images, with their task"
		all = append(all, c.releaseWarning(spec, "missing or older than 0.3.0", ignoresCompose, difference)...)
	}
	return all
}

func isOld(n *swarmv1.Node) bool { return extension.CapabilitiesOf(n.GetDescription()).IsOld() }

func ignoresCompose(n *swarmv1.Node) bool {
	can := extension.CapabilitiesOf(n.GetDescription())
	return extension.Stock(n) || (can.Skep && !can.Compose)
}

// releaseWarning is oldNodeWarnings for the nodes with one kind of release.
func (c call) releaseWarning(
	spec *swarmv1.ServiceSpec, release string, hasIt func(*swarmv1.Node) bool, differences ...string,
) []string {
	constraints, err := constraint.OfTask(spec.GetTask())
	if len(differences) == 0 || err != nil {
		return nil
	}
	found, err := c.control.ListNodes(c.ctx, &swarmv1.ListNodesRequest{})
	if err != nil {
		return []string{fmt.Sprintf("the service is stored, but the releases of the nodes were not checked: %v", err)}
	}
	names := oldNodes(found.GetNodes(), func(n *swarmv1.Node) bool {
		return hasIt(n) && n.GetSpec().GetAvailability() != swarmv1.NodeSpec_DRAIN && constraints.Match(n)
	})
	if len(names) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("skep on %s is %s: it %s. Upgrade it, or keep the service away "+
		"with a constraint", nodeList(names), release, strings.Join(differences, "; it "))}
}

// oldNodes returns the hostnames of the matching nodes that are not down.
func oldNodes(nodes []*swarmv1.Node, matches func(*swarmv1.Node) bool) (hostnames []string) {
	for _, n := range nodes {
		isUp := n.GetStatus().GetState() != swarmv1.NodeStatus_DOWN
		if isUp && matches(n) {
			hostnames = append(hostnames, n.GetDescription().GetHostname())
		}
	}
	return hostnames
}

// differencesOnOldNodes returns what older releases do otherwise with the tasks of a service, without an error.
func differencesOnOldNodes(old, spec *swarmv1.ServiceSpec) (all []string) {
	container, labels := spec.GetTask().GetContainer(), spec.GetAnnotations().GetLabels()
	if image := extension.ResolvedImage(container); len(image.GetIds()) > 0 && image.GetDigest() == "" {
		all = append(all, "runs its own image "+image.GetName()+" if it has one")
	}
	if labels[skeplabel.Expose] != "" {
		all = append(all, "does not wait for the ports in "+skeplabel.Expose)
	}
	if old != nil && old.GetAnnotations().GetLabels()[skeplabel.Drain] != labels[skeplabel.Drain] {
		all = append(all, "stops its present tasks with their former "+skeplabel.Drain)
	}
	if skeplabel.IsPolled(labels) && labels[skeplabel.Drain] == "" {
		all = append(all, "stops tasks before Traefik has noticed, unless they have "+skeplabel.Drain)
	}
	if localvolume.HasNamedVolume(spec.GetTask()) {
		all = append(all, "replaces a volume that has vanished by an empty one, and ignores changed driver options")
	}
	if hasExecutableFile(container) {
		all = append(all, "cannot execute configs and secrets")
	}
	return all
}

func hasExecutableFile(c *swarmv1.ContainerSpec) bool {
	const executable = 0o111
	isConfig := func(r *swarmv1.ConfigReference) bool { return r.GetFile().GetMode()&executable != 0 }
	isSecret := func(r *swarmv1.SecretReference) bool { return r.GetFile().GetMode()&executable != 0 }
	return slices.ContainsFunc(c.GetConfigs(), isConfig) || slices.ContainsFunc(c.GetSecrets(), isSecret)
}

// nodeList returns the first hostnames in their order, and the number of the others.
func nodeList(hostnames []string) string {
	const limit = 10
	list := strings.Join(slices.Sorted(slices.Values(hostnames))[:min(limit, len(hostnames))], ", ")
	if len(hostnames) > limit {
		list += fmt.Sprintf(" and %d more nodes", len(hostnames)-limit)
	}
	return list
}

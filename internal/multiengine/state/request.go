package state

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/multiengine/placement"
)

// Request describes a container or a build for which an engine is to be chosen.
type Request struct {
	placement.Request
	Labels map[string]string
	// GPUs is nil if the container has no devices.
	GPUs *GPURequest
	// Only, if not nil, are the engines to choose from.
	Only map[*engine.Engine]bool
	// Allowed is Only as far as it follows from the user's request. Attempts to create the container narrow Only
	// further, such as to the engines that have its image.
	Allowed map[*engine.Engine]bool
	// Volumes are the named volumes whose data may be on one engine only. The container is
	// placed where the data is.
	Volumes []string
	// VolumePlugins has the plugins that the request names as drivers, by volume.
	VolumePlugins map[string]string
	// NetworkVolumes has the volumes for which the request has the options of a network file system.
	NetworkVolumes map[string]bool
	// VolumesWithNode are the volumes that the user has named as NODE/name.
	VolumesWithNode []string
	// Home, if not nil, is the engine on which the container stays, even if its node is drained.
	Home *engine.Engine
	// Replaced is the container on the same engine that this one replaces and whose ports and
	// reservations it takes over; nil if there is none.
	Replaced *Container
	// RescheduledID is the ID of the container on a failed engine that this one replaces,
	// taking over its name and swarm ID; "" for requests of users.
	RescheduledID string

	restrictions []restriction      // from which Only follows
	foundOn      map[string]*Member // the engines that FindData has chosen, by volume
}

// restriction is a requirement of a container, with the engines that meet it.
type restriction struct {
	to      []*engine.Engine
	because string
}

// Excluded returns a clause that says why Restrict has excluded an engine, or "" if it has not.
func (r *Request) Excluded(e *engine.Engine) string {
	for _, rule := range r.restrictions {
		if slices.Contains(rule.to, e) {
			continue
		}
		names := make([]string, len(rule.to))
		for i, other := range rule.to {
			names[i] = other.Name()
		}
		return rule.because + " is on node " + SomeOf(names)
	}
	return ""
}

// Restrict narrows r.Only to the given engines. It fails if none is left.
func (r *Request) Restrict(to []*engine.Engine, because string) error {
	only := make(map[*engine.Engine]bool, len(to))
	for _, e := range to {
		if r.Only == nil || r.Only[e] {
			only[e] = true
		}
	}
	if len(only) == 0 {
		return Invalidf("no node meets all requirements of the container: none of the remaining nodes has %s", because)
	}
	r.Only = only
	r.restrictions = append(slices.Clip(r.restrictions), restriction{to, because}) // requests are copied
	return nil
}

// workload returns the container as placement counts it while it is being created.
func (r *Request) workload() *placement.Workload {
	return &placement.Workload{
		Name: r.Name, SwarmID: r.SwarmID, Labels: placement.LabelMap(r.Labels),
		Ports: r.Ports, HostNetwork: r.HostNetwork, Phase: placement.Created,
	}
}

// expressionSources are the prefixes of environment variables that are placement
// expressions, and the labels that store these expressions.
var expressionSources = []struct{ env, label, example string }{
	{"affinity:", LabelAffinities, "container==db"},
	{"constraint:", LabelConstraints, "node==n1"},
	{"reschedule:", LabelReschedule, onNodeFailure},
	{"whitelist:", LabelWhitelists, "node==n1|n2"},
}

// IsExpression reports whether an environment variable or a build argument of this name is a
// placement expression.
func IsExpression(name string) bool {
	for _, s := range expressionSources {
		if strings.HasPrefix(name, s.env) {
			return true
		}
	}
	return false
}

// CheckExpressionLabels returns an error if a label for placement expressions is neither empty nor a JSON list of
// strings.
func CheckExpressionLabels(labels map[string]string) error {
	for _, s := range expressionSources {
		var list []string
		if text := labels[s.label]; text != "" && json.Unmarshal([]byte(text), &list) != nil {
			return Invalidf(`the label %s must be a JSON list of strings, such as ["%s"], and not %.100q; `+
				"a shell needs single quotes around it", s.label, s.example, text)
		}
	}
	return nil
}

// ExtractExpressions moves placement expressions from the environment to the labels, where
// they stay with the container. It returns all expressions of the labels, by label, and the
// remaining environment. It ignores labels that [CheckExpressionLabels] refuses.
func ExtractExpressions(labels map[string]string, env []string) (said map[string][]string, rest []string) {
	said = map[string][]string{}
	for _, s := range expressionSources {
		var list []string
		if text, ok := labels[s.label]; ok && json.Unmarshal([]byte(text), &list) == nil {
			said[s.label] = list
		}
	}
	rest = make([]string, 0, len(env))
	added := map[string]bool{}
next:
	for _, e := range env {
		for _, s := range expressionSources {
			if expression, ok := strings.CutPrefix(e, s.env); ok {
				said[s.label], added[s.label] = append(said[s.label], expression), true
				continue next
			}
		}
		rest = append(rest, e)
	}
	for label := range added {
		text, err := json.Marshal(said[label])
		rawjson.Must(err)
		labels[label] = string(text)
	}
	return said, rest
}

// ReadExpressions parses the placement expressions that [ExtractExpressions] returns.
func (r *Request) ReadExpressions(said map[string][]string) error {
	var err error
	if r.Constraints, err = placement.ParseExpressions(said[LabelConstraints]); err != nil {
		return Invalidf("constraint: %v", err)
	}
	if r.Affinities, err = placement.ParseExpressions(said[LabelAffinities]); err != nil {
		return Invalidf("affinity: %v", err)
	}
	for _, w := range said[LabelWhitelists] {
		names, err := placement.ParseWhitelist(w)
		if err != nil {
			return Invalidf("whitelist: %v", err)
		}
		r.Whitelists = append(r.Whitelists, names)
	}
	switch policies := said[LabelReschedule]; {
	case len(policies) > 1:
		return Invalidf("too many reschedule policies: give one, on-node-failure or off")
	case len(policies) == 1 && policies[0] != onNodeFailure && policies[0] != "off":
		return Invalidf("invalid reschedule policy: %s: use on-node-failure or off", policies[0])
	}
	return nil
}

// VoidExclusions returns a warning for each constraint that excludes a node by a name which no node has, or by a key of
// services' constraints. Either is probably a mistake, and the container may run on the node that was meant.
func (c *Cluster) VoidExclusions(r *Request) (warnings []string) {
	for _, e := range r.Constraints {
		isOfServices := strings.HasPrefix(e.Key, "node.") || strings.HasPrefix(e.Key, "engine.labels.")
		if e.Operator != placement.NotEqual || (e.Key != "node" && !isOfServices) {
			continue
		}
		excludesOne := slices.ContainsFunc(c.Members(), func(m *Member) bool {
			node := m.PlacementNode()
			return node == nil || !placement.Meets(node, e)
		})
		if !excludesOne {
			warnings = append(warnings, fmt.Sprintf("the constraint %.100s excludes no node; "+
				"write node!=NAME, node!=/NAME1|NAME2/ or LABEL!=VALUE", e))
		}
	}
	return warnings
}

// Dependencies returns the containers that must be on the same engine.
func Dependencies(h *engine.HostConfig) []placement.Dependency {
	var out []placement.Dependency
	for _, v := range h.VolumesFrom {
		out = append(out, placement.Dependency{Kind: "--volumes-from", Ref: v})
	}
	for _, l := range h.Links {
		out = append(out, placement.Dependency{Kind: "--link", Ref: l})
	}
	for _, shared := range []struct{ kind, mode string }{{"--net", h.NetworkMode}, {"--ipc", h.IpcMode}, {"--pid", h.PidMode}} {
		if strings.HasPrefix(shared.mode, ContainerMode) {
			out = append(out, placement.Dependency{Kind: shared.kind, Ref: shared.mode})
		}
	}
	return out
}

// ContainerMode is the prefix of a mode that shares the namespace of another container.
const ContainerMode = "container:"

package definition

import (
	"bytes"
	"encoding/json"
	"strings"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/deploy/plan"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/tasks"
	"github.com/skep/skep/internal/ui/model"
)

// hidden replaces a confidential value until the user asks for it.
const hidden = "(hidden)"

// Description is a definition as its page shows it.
type Description struct {
	Groups    []Group
	Abilities []Ability
	Warnings  []string // about the labels of skep

	HasPrevious bool
	Changes     []plan.Field // from the previous version to this one
	JSON        string

	// Redacted is set if the API leaves fields out for the user's role.
	Redacted bool
	// HasValues is set if the service has confidential values, and Revealed if the description includes them.
	HasValues, Revealed bool
}

// Describe returns the description of a definition. The values of environment variables and of the options of drivers
// are often passwords: it has them only if reveal is set.
func (d *Definition) Describe(v *model.View, reveal bool) *Description {
	out := &Description{Redacted: !v.Allows(access.Deployer), Revealed: reveal, HasPrevious: d.previous != nil}
	out.Groups = settings{
		spec: tasks.WithDefaults(d.spec), redacted: out.Redacted, reveal: reveal,
		ownsVolume: v.TracksVolumes && localvolume.UnsharedVolume(&swarmv1.Service{Spec: d.spec}) != "",
	}.groups()
	out.Abilities, out.Warnings = abilitiesOf(d.spec, v.ManagedBySkep())
	out.JSON, out.HasValues = formatJSON(d.raw, reveal)
	if d.previous != nil {
		out.Changes = plan.Changes(withNetworkNames(d.previous, v), withNetworkNames(d.spec, v), reveal)
	}
	return out
}

// withNetworkNames returns a copy of a spec with the names of its networks instead of their IDs.
func withNetworkNames(spec *swarmv1.ServiceSpec, v *model.View) *swarmv1.ServiceSpec {
	spec = proto.CloneOf(spec)
	for _, a := range spec.GetTask().GetNetworks() {
		for _, n := range v.Networks {
			if n.ID == a.GetTarget() {
				a.Target = n.Name
			}
		}
	}
	return spec
}

// formatJSON indents the API's answer, and reports whether it has confidential values.
func formatJSON(raw []byte, reveal bool) (text string, hasValues bool) {
	var tree any
	decoder := json.NewDecoder(bytes.NewReader(raw))
	decoder.UseNumber()
	if decoder.Decode(&tree) != nil {
		return "", false
	}
	hasValues = hideValues("", tree, reveal)
	var out strings.Builder
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false) // the template escapes it
	encoder.SetIndent("", "  ")
	_ = encoder.Encode(tree) // it was decoded from JSON
	return out.String(), hasValues
}

// hideValues reports whether the JSON value of a field has confidential values, and replaces them unless keep is set.
func hideValues(field string, value any, keep bool) (found bool) {
	switch value := value.(type) {
	case map[string]any:
		for name, child := range value {
			if _, isText := child.(string); isText && field == "Options" {
				found = true
				if !keep {
					value[name] = hidden
				}
			}
			found = hideValues(name, child, keep) || found
		}
	case []any:
		for i, child := range value {
			if variable, isText := child.(string); isText && field == "Env" {
				found = true
				value[i] = assignment(variable, keep)
			}
			found = hideValues(field, child, keep) || found
		}
	}
	return found
}

// assignment returns a text of the form NAME=VALUE, with the value hidden unless reveal is set.
func assignment(text string, reveal bool) string {
	if name, _, hasValue := strings.Cut(text, "="); hasValue && !reveal {
		return name + "=" + hidden
	}
	return text
}

package swarmapi_test

import (
	"fmt"
	"testing"

	api "github.com/moby/moby/api/types/swarm"
)

func TestServices_warnOfAPreferenceWithoutEffect(t *testing.T) {
	d := openWithSwarm(t)
	for name, c := range map[string]struct{ key, want string }{
		"typo": {"node.label.zone", "spread=node.label.zone has no effect"},
		"good": {"node.labels.zone", ""},
	} {
		spec := fmt.Sprintf(`{"Name":%q,"TaskTemplate":{"ContainerSpec":{"Image":"web"},
			"Placement":{"Preferences":[{"Spread":{"SpreadDescriptor":%q}}]}}}`, name, c.key)
		wantWarning(t, name, ask[api.ServiceCreateResponse](d, "POST", "/services/create", spec, 201).Warnings, c.want)
	}
}

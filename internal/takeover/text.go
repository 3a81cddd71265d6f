package takeover

import (
	"fmt"
	"strings"

	api "github.com/moby/moby/api/types/swarm"
)

// describe returns the managers and the steps that are left, as text.
func describe(v *view, steps []string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "Managers of the swarm:\n")
	for _, n := range v.filter(isManager) {
		fmt.Fprintf(&b, "  %-40s %s\n", name(n), kindOf(n))
	}
	if len(steps) == 0 {
		b.WriteString("Nothing is left to do.\n")
		return b.String()
	}
	b.WriteString("Steps:\n")
	for i, s := range steps {
		fmt.Fprintf(&b, "  %d. %s\n", i+1, s)
	}
	if v.cluster.Spec.EncryptionConfig.AutoLockManagers {
		b.WriteString("The swarm is locked: each manager asks for the unlock key when it restarts. Have it at hand:\n" +
			"docker swarm unlock-key\n")
	}
	if len(v.cluster.Spec.CAConfig.ExternalCAs) > 0 {
		b.WriteString("The swarm has an external CA: all new managers must be able to reach it.\n")
	}
	return b.String()
}

func kindOf(n *api.Node) string {
	kind := "Docker Engine " + n.Description.Engine.EngineVersion
	if isSkep(n) {
		kind = "skep"
	}
	if isLeader(n) {
		kind += ", leader"
	}
	return kind
}

//go:build linux

package network_test

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/skep/skep/internal/lab/labtest"
)

// twoStacks puts the services prod_api and stage_api into webnet, each with the alias api.
func (w networkTest) twoStacks(t *testing.T) {
	const stack, asAPI = "--label=com.docker.stack.namespace=", "--network=name=webnet,alias=api"
	manager, on := w.currentManager(), w.nodes[1]
	w.network(t, "stage_net", stack+"stage", "--subnet", "0.0.0.0/22")
	w.service(t, "prod_api", stack+"prod", asAPI)
	w.service(t, "stage_api", stack+"stage", asAPI, "--endpoint-mode", "dnsrr")
	w.service(t, "stage_web", stack+"stage", "--network", "webnet", "--network", "stage_net")

	subnet := manager.docker("network", "inspect", "-f", "{{(index .IPAM.Config 0).Subnet}}", "stage_net").ok(t)
	if !strings.HasPrefix(subnet, "10.") || !strings.HasSuffix(subnet, "/22") {
		t.Errorf("0.0.0.0/22 has become %s", subnet)
	}
	survey := func() result { return manager.docker("exec", "stage_web.1", "tiny", "survey", "20", "api") }
	onlyReaches := func(r result, want, other string) error {
		if strings.Contains(r.out, other) {
			t.Fatalf("%s has answered: %s", other, r)
		}
		if !strings.Contains(r.out, want) {
			return fmt.Errorf("want %s: %s", want, r)
		}
		return nil
	}
	eventually(t, func() error { return onlyReaches(survey(), "stage_api", "prod_api") })
	eventually(t, func() error { return onlyReaches(on.in("probe", "survey", "20", "api"), "prod_api", "stage_api") })
	eventually(t, func() error { return w.doctorSays(t, "prod_api, stage_api have the name api") })

	manager.docker("service", "scale", "--detach", "stage_api=0").ok(t)
	eventually(t, func() error { return onlyReaches(survey(), "api unknown unknown", "prod_api") })

	// The node learns of the new service only after the removal.
	manager.docker("service", "rm", "stage_api").ok(t)
	w.service(t, "stage_late", stack+"stage", "--network", "webnet")
	eventually(t, func() error {
		return manager.docker("exec", "stage_web.1", "tiny", "get", "http://stage_late/").asError()
	})
	survey().wantOutput(t, "api unknown unknown")

	// skep deploy reserves the name before it creates dev_api.
	w.service(t, "dev_web", stack+"dev", "--network", "webnet", "--label", "skep-deploy.names=api")
	manager.docker("exec", "dev_web.1", "tiny", "lookup", "api").wantOutput(t, "unknown")
}

// doctorSays returns an error unless the output of skep doctor contains a text.
func (s *testCluster) doctorSays(t *testing.T, text string) error {
	r := run("$ skep doctor", exec.CommandContext(t.Context(), labtest.Binary(t), "doctor", "-H", s.currentManager().DaemonHost))
	if !strings.Contains(r.out, text) {
		return fmt.Errorf("want %q: %s", text, r)
	}
	return nil
}

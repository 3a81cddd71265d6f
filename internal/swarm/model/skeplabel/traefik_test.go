package skeplabel_test

import (
	"testing"

	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func TestIsPolled_ifTraefikUsesTheAddressesOfTasks(t *testing.T) {
	type labels = map[string]string
	const port = "traefik.http.services.web.loadbalancer.server.port"
	for _, row := range []struct {
		name   string
		labels labels
		want   bool
	}{
		{"no labels", nil, false},
		{"other labels", labels{"team": "traefik.io", "traefik": "true"}, false},
		{"a port", labels{port: "80"}, true},
		{"enabled", labels{port: "80", "traefik.enable": "true"}, true},
		{"capital letters", labels{"Traefik.Enable": "True"}, true},
		{"disabled", labels{port: "80", "traefik.enable": "False"}, false},
		{"the virtual IP", labels{port: "80", "traefik.swarm.lbSwarm": "true"}, false},
		{"the virtual IP in Traefik 2", labels{port: "80", "traefik.docker.lbswarm": "true"}, false},
		{"not the virtual IP", labels{port: "80", "traefik.swarm.lbswarm": "false"}, true},
	} {
		if got := skeplabel.IsPolled(row.labels); got != row.want {
			t.Errorf("%s: polled is %t, want %t", row.name, got, row.want)
		}
	}
}

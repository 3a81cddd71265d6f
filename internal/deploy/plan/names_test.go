package plan_test

import (
	"testing"

	"github.com/moby/moby/api/types/network"
)

func TestNew_reservesTheNamesOfTheStackInSharedNetworks(t *testing.T) {
	const label = "skep-deploy.names"
	file := func(others string) string {
		return "networks: {edge: {external: true}}\nservices: {web: {image: a, networks: [default, edge]}, " + others + "}"
	}
	const db = "db: {image: a, hostname: pg}"
	w := newWorld(t)
	edge := network.Network{Name: "edge", ID: "id-edge", Scope: "swarm", Driver: "overlay"}
	w.Networks = []network.Summary{{Network: edge}}
	w.deploy(file(db))
	for _, s := range w.Services {
		if got, want := s.Spec.Labels[label], map[string]string{"shop_web": "db,pg"}[s.Spec.Name]; got != want {
			t.Errorf("%s reserves %q, want %q", s.Spec.Name, got, want)
		}
	}
	w.want(file(db), "keep service shop_web")
	w.want(file(db+", cache: {image: a}"), "keep service shop_web")
	w.want(file("db: {image: a}"), "keeps running ~ Labels."+label+": db,pg -> db")

	for _, s := range w.Services { // as an earlier release has deployed them
		delete(s.Spec.Labels, label)
	}
	w.want(file(db), "keep service shop_web")
}

func TestNew_takesAServiceWithADotInItsName(t *testing.T) {
	const file = "services: {my.db: {image: a}, web: {image: a, depends_on: {my.db: {condition: service_healthy}}}}"
	p := newWorld(t).want(file, "create service shop_web (a), after shop_my-db")
	alias, after := p.Services[0].Spec.TaskTemplate.Networks[0].Aliases[0], p.Services[1].Spec.Labels["skep.after"]
	if alias != "my.db" || after != "my-db" {
		t.Errorf("got the alias %q, and skep.after=%s", alias, after)
	}
}

package actions

import (
	"net/http"
	"testing"

	"github.com/skep/skep/internal/swarm/model/fit"
	"github.com/skep/skep/internal/ui/model"
)

func TestAcceptingNodes_matchesConstraintsAgainstEachAttribute(t *testing.T) {
	nodes := []*model.Node{{
		ID: "id1", Name: "n1", Addr: "10.0.0.1", Manager: true, Platform: "linux/amd64",
		State: "ready", Availability: "active",
		Labels: map[string]string{"disk": "ssd"}, EngineLabels: map[string]string{"gpu": "1"},
	}}
	for constraint, want := range map[string]bool{
		"node.id==id1":               true,
		"node.hostname != N1":        false,
		"node.ip==10.0.0.0/24":       true,
		"node.role == manager":       true,
		"node.role==worker":          false,
		"node.platform.os==linux":    true,
		"node.platform.arch==x86_64": true,
		"node.platform.arch==arm64":  false,
		"node.labels.disk==ssd":      true,
		"node.labels.zone!=a":        true,
		"engine.labels.gpu==1":       true,
		"engine.labels.disk==ssd":    false,
		"node.colour!=red":           false,
	} {
		if got := len(acceptingNodes(&model.View{Nodes: nodes}, []string{constraint})) == 1; got != want {
			t.Errorf("%s: got %t, want %t", constraint, got, want)
		}
	}
}

const fitOfWeb = "/services/web1" + fit.Suffix

func TestScale_asksTheManagersWhereThereIsRoom(t *testing.T) {
	full := fit.Node{Name: "n4", Lacks: []fit.Lack{{Kind: fit.Resources}}}
	all := []fit.Node{{Name: "n1", Room: 6}, {Name: "n2", Room: fit.MaxRoom}, {Name: "n3"}, full}
	for text, answer := range map[string]any{
		"There is room for more on n1 (6), n2 and n3.":   fit.Answer{Nodes: all},
		"No node can take another task now":              fit.Answer{Nodes: []fit.Node{full}},
		"Tasks for which no node has room wait.":         failure{http.StatusNotFound, "page not found"},
		"cannot be asked where there is room: no leader": failure{http.StatusServiceUnavailable, "no leader"},
	} {
		p := newPage(t, skepView(), objects(), false)
		p.docker.objects[fitOfWeb] = answer
		wantText(t, p.get("/actions/service/web1/scale"), text)
	}
}

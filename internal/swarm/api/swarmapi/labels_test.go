package swarmapi_test

import (
	"fmt"
	"strings"
	"testing"

	api "github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/swarm/api/swarmapi"
)

const invalidArgument = "rpc error: code = InvalidArgument desc = "

func TestServices_reportMistakesInLabels(t *testing.T) {
	d := openWithSwarm(t)
	with := func(label string) string { return strings.Replace(web, `"l":"1"`, label, 1) }
	d.Want("POST", "/services/create", strings.NewReader(with(`"skep.ingress":"locale"`)), 400,
		message(invalidArgument+`label skep.ingress: want local, cluster or proxy, not "locale"`))

	want := func(warnings []string, name string) {
		t.Helper()
		if len(warnings) != 1 || !strings.HasSuffix(warnings[0], "the nearest known name is "+name) {
			t.Errorf("got the warnings %q, want one about %s", warnings, name)
		}
	}
	update := func(query, spec string) []string {
		path := fmt.Sprintf("/services/web/update?version=%d%s", d.service("web").Version.Index, query)
		return ask[api.ServiceUpdateResponse](d, "POST", path, spec, 200).Warnings
	}
	created := ask[api.ServiceCreateResponse](d, "POST", "/services/create", with(`"skep.drian":"1"`), 201)
	want(created.Warnings, "skep.drain")
	want(update("", with(`"skep.afer":"db"`)), "skep.after")
	want(update("&rollback=previous", web), "skep.drain")
}

func TestInit_refusesInvalidLabels(t *testing.T) {
	body := `{"ListenAddr":"0.0.0.0:2377","Spec":{"Labels":{"skep.takeover":"yes"}}}`
	open(t).Want("POST", "/swarm/init", strings.NewReader(body), 400,
		message(invalidArgument+`label skep.takeover: want open, closed or tasks, not "yes"`))
}

func TestInfo_hasTheFirstWarningsAboutLabelsOfNodes(t *testing.T) {
	d := openWithSwarm(t)
	for i := range 12 {
		d.addNode(fmt.Sprintf("node%02d", i), fmt.Sprintf("host%02d", i), map[string]string{"skep.engin": "n:1"})
	}
	got := swarmapi.New(d.node, nil).Info(t.Context()).Warnings
	const first = `WARNING: Node host00: label "skep.engin" is unknown and has no effect: `
	if len(got) != 10 || !strings.HasPrefix(got[0], first) {
		t.Errorf("got %q", got)
	}
}

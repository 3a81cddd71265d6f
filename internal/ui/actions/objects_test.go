package actions

import (
	"net/http"
	"testing"

	"github.com/skep/skep/internal/ui/model"
)

func storedObjects(t *testing.T, kind model.Kind) *page {
	v := testView()
	v.Kind = kind
	v.Secrets = append(v.Secrets, &model.Secret{ID: "sec2", Name: "unused"})
	v.Configs = []*model.Secret{{ID: "cfg1", Name: "nginx.conf", UsedBy: []string{"web"}}, {ID: "cfg2", Name: "old.conf"}}
	v.Volumes = []*model.Volume{{Name: "data", UsedBy: []string{"db"}}, {Name: "cache"}}
	return newPage(t, v, nil, false)
}

func TestRemove_deletesOnlyTheUnusedObject(t *testing.T) {
	p := storedObjects(t, model.Swarm)
	wantRequests(t, p, map[string]string{
		"network/net2/remove": "DELETE /networks/net2?",
		"secret/sec2/remove":  "DELETE /secrets/sec2?",
		"config/cfg2/remove":  "DELETE /configs/cfg2?",
		"volume/cache/remove": "DELETE /volumes/cache?",
	})
	p.docker.calls = nil
	wantRefusals(t, p, map[string]string{
		"config/cfg1/remove": "nginx.conf is in use by web.",
		"volume/data/remove": "data is in use by db.",
	})
}

func TestRemove_findsNothingThatIsGone(t *testing.T) {
	p := storedObjects(t, model.Swarm)
	for _, kind := range []string{"network", "secret", "config", "volume"} {
		w := p.get("/actions/" + kind + "/gone/remove")
		wantText(t, w, "there is no such "+kind+" any more")
		if w.Code != http.StatusNotFound {
			t.Errorf("%s: answer is %d", kind, w.Code)
		}
	}
}

func TestRemoveVolume_saysOnWhichNodes(t *testing.T) {
	const everywhere = "on each node that has a volume of this name"
	wantText(t, storedObjects(t, model.Engines).get("/actions/volume/cache/remove"), everywhere)
	wantNoText(t, storedObjects(t, model.Engine).get("/actions/volume/cache/remove"), everywhere)
}

func TestRemoveNetwork_refusesThoseOfTheSwarmAndTheEngine(t *testing.T) {
	v := testView()
	v.Networks = []*model.Network{{ID: "a", Name: "ingress", Ingress: true}, {ID: "b", Name: "host", Builtin: true}}
	wantRefusals(t, newPage(t, v, nil, false), map[string]string{
		"network/a/remove": "ingress carries the published ports of services.",
		"network/b/remove": "host is a part of the engine.",
	})
}

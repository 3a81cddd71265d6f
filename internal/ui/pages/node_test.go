package pages

import (
	"net/http"
	"testing"
	"time"

	"github.com/skep/skep/internal/swarm/model/swarmstatus"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
	"github.com/skep/skep/internal/ui/model"
)

func TestNodes_showTheirDiskAndVersion(t *testing.T) {
	v, s := protectedShop()
	v.Nodes = []*model.Node{{ID: "a", Name: "n1", State: "ready"}, {ID: "b", Name: "n2", State: "ready"}}
	s.Nodes = []swarmstatus.Node{
		{ID: "a", Version: "0.5.1", Disk: &swarmstatus.Disk{Used: 95.2, Free: 3 << 30, Level: swarmstatus.Bad}},
		{ID: "b", State: markOf(swarmstatus.Bad, "not answering")},
	}
	h := withStatus(t, v, s, nil)
	for _, path := range []string{"/nodes", "/nodes/n1"} {
		wantInPage(t, get(t, h, path), http.StatusOK, `bad">95% used`, "3GiB free", ">0.5.1<")
	}
	for _, path := range []string{"/nodes", "/nodes/n2"} {
		wantInPage(t, get(t, h, path), http.StatusOK, "not answering", ">unknown<")
	}
}

func TestNode_namesItsData(t *testing.T) {
	v, _ := protectedShop()
	v.Nodes = []*model.Node{{ID: "a"}, {ID: "b"}}
	v.Volumes = []*model.Volume{{Name: "untracked"}, {Name: "db", Status: &volumestatus.Volume{
		Current: &volumestatus.Copy{Node: volumestatus.Node{ID: "a"}},
		Standby: &volumestatus.Standby{Node: &volumestatus.Node{ID: "b"}, Time: time.Now()},
	}}}
	h := New(newFakeFeed(v), Options{})
	const db = `</dt><dd><ul class="names"><li><a href="/volumes?q=db">`
	wantInPage(t, get(t, h, "/nodes/a"), http.StatusOK, "Home of"+db, "nothing")
	wantInPage(t, get(t, h, "/nodes/b"), http.StatusOK, "Standby of"+db, "nothing")
}

func TestRows_ofNodesAndVolumesNameTheirValuesOnAPhone(t *testing.T) {
	h := New(newFakeFeed(shop(time.Now())), Options{})
	wantInPage(t, get(t, h, "/nodes"), http.StatusOK, "wraps cards", `data-label="Role"`, `data-label="Address"`)
	wantInPage(t, get(t, h, "/volumes"), http.StatusOK, "wraps cards", `data-label="Node"`, `data-label="Driver"`)
}

func TestPages_callTheCopyWithLostWritesThat(t *testing.T) {
	v, _ := protectedShop()
	v.Nodes = []*model.Node{{ID: "a"}}
	former := &volumestatus.Copy{Node: volumestatus.Node{ID: "a"}, HasLostWrites: true}
	v.Volumes = []*model.Volume{{Name: "db", Status: &volumestatus.Volume{Copies: []*volumestatus.Copy{former}}}}
	h := New(newFakeFeed(v), Options{})
	wantInPage(t, get(t, h, "/nodes/a"), http.StatusOK, "Older copies", ">db</a> ("+volumestatus.LostWrites)
	wantInPage(t, get(t, h, "/volumes"), http.StatusOK, "a ("+volumestatus.LostWrites)
}

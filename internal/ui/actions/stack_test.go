package actions

import (
	"net/http"
	"slices"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/swarm/model/snapshot"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
	"github.com/skep/skep/internal/ui/model"
)

func TestRemoveStack_removesAllButVolumes(t *testing.T) {
	db := swarm.Service{ID: "s1", Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "shop_db"}}}
	db.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{
		Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "shop_data"}},
	}
	p := newPage(t, &model.View{}, map[string]any{
		"/services": []swarm.Service{db}, "/secrets": []swarm.Secret{{ID: "x1"}}, "/configs": []swarm.Config{{ID: "c1"}},
		"/networks": []map[string]string{{"Id": "n1", "Name": "shop_default"}},
	}, false)
	wantDialogs(t, p, map[string][]string{
		"stack/shop/remove": {"1 service is removed: shop_db.", "Volumes stay, with their data: shop_data."},
	})
	if w := p.submit("/actions/stack/shop/remove", "state", "other"); w.Code != http.StatusConflict {
		t.Errorf("an outdated form gets %d", w.Code)
	}
	p.from = "http://example.com/stacks/shop"
	w := p.submit("/actions/stack/shop/remove")
	want := []string{"DELETE /services/s1?", "DELETE /secrets/x1?", "DELETE /configs/c1?", "DELETE /networks/n1?"}
	if !slices.Equal(p.docker.calls, want) || w.Header().Get("Location") != "/stacks" {
		t.Errorf("requests are %q, and the answer leads to %q", p.docker.calls, w.Header().Get("Location"))
	}
}

func TestRemoveStack_saysWhichProtectionEnds(t *testing.T) {
	view := &model.View{}
	view.Snapshots.Stacks = map[string]snapshot.Status{"shop": {}}
	for name, services := range map[string][]string{"shop_data": {"shop_db"}, "shared": {"shop_db", "blog_db"}} {
		status := &volumestatus.Volume{Services: services, Standby: &volumestatus.Standby{}}
		view.Volumes = append(view.Volumes, &model.Volume{Name: name, Status: status})
	}
	db := swarm.Service{ID: "s1", Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "shop_db"}}}
	p := newPage(t, view, map[string]any{"/services": []swarm.Service{db}, "/secrets": nil, "/configs": nil, "/networks": nil}, false)
	wantDialogs(t, p, map[string][]string{"stack/shop/remove": {"The standby of shop_data is deleted", "It gets no more snapshots."}})
}

package actions

import (
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/swarm/model/volumestatus"
	"github.com/skep/skep/internal/ui/model"
)

// tracked returns a page for managers that track volumes. The volume data is on n2, and web has a shared one.
func tracked(t *testing.T, change func(n2 *model.Node, db *swarm.Service)) *page {
	v, o := testView(), objects()
	v.TracksVolumes, v.Nodes[1].Skep = true, true
	current := &volumestatus.Copy{Node: volumestatus.Node{ID: "node2"}}
	v.Volumes = []*model.Volume{{Name: "data", Status: &volumestatus.Volume{Current: current}}, {Name: "uploads"}}
	all := o["/services"].([]swarm.Service)
	all[0].Spec.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: "uploads"}}
	all[1].Spec.UpdateConfig = &swarm.UpdateConfig{Order: swarm.UpdateOrderStartFirst}
	if change != nil {
		change(v.Nodes[1], &all[1])
	}
	o["/services/db1"] = all[1]
	return newPage(t, v, o, false)
}

func TestDialogs_sayWhatHappensToTheDataOfReplicas(t *testing.T) {
	wantDialogs(t, tracked(t, nil), map[string][]string{
		"node/node2/drain":     {"during the copy: data of db.", "--volume-move-limit", "what is there: uploads of web."},
		"node/node2/pause":     {"wait until n2 is active again: data of db."},
		"node/node2/remove":    {"The data of the volume data stays on n2. Replicas wait"},
		"service/db1/restart":  {"It stops before its successor starts", "start where their volumes are"},
		"service/web1/restart": {"Each new task starts before", "start where their volumes are"},
	})
}

func TestDrain_saysThatReplicasWaitForANodeThatIsDown(t *testing.T) {
	p := tracked(t, func(n2 *model.Node, _ *swarm.Service) { n2.State = "down" })
	wantText(t, p.get("/actions/node/node2/drain"), "their replicas wait for it: data of db.")
}

func TestDrain_knowsTheLabelThatLeavesDataBehind(t *testing.T) {
	p := tracked(t, func(_ *model.Node, db *swarm.Service) {
		db.Spec.Labels = map[string]string{"skep.volume-policy": "leave"}
	})
	w := p.get("/actions/node/node2/drain")
	wantText(t, w, "what is there: uploads of web and data of db.")
	wantNoText(t, w, "move along")
}

func TestDrain_knowsThatReadersAndFirstReplicasStayWithTheirData(t *testing.T) {
	p := tracked(t, func(n2 *model.Node, db *swarm.Service) {
		for _, task := range n2.Tasks {
			task.Slot = 1
		}
		db.Spec.Labels = map[string]string{"skep.volume-policy": "wait"}
		db.Spec.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{
			{Type: mount.TypeVolume, Source: "data", ReadOnly: true}, {Type: mount.TypeBind, Source: "/srv"},
		}
	})
	w := p.get("/actions/node/node2/drain")
	wantText(t, w, "during the copy: uploads of web.")
	wantText(t, w, "is on n2: data of db and /srv of db.")
}

package actions

import (
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/swarm/model/volumestatus"
	"github.com/skep/skep/internal/ui/model"
)

// tracked returns a page for managers that track volumes. The volume data is on n2, and web has a shared one.
func tracked(t *testing.T) *page {
	v, o := testView(), objects()
	v.TracksVolumes, v.Nodes[1].Skep = true, true
	current := &volumestatus.Copy{Node: volumestatus.Node{ID: "node2"}}
	v.Volumes = []*model.Volume{{Name: "data", Status: &volumestatus.Volume{Current: current}}, {Name: "uploads"}}
	all := o["/services"].([]swarm.Service)
	all[0].Spec.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: "uploads"}}
	all[1].Spec.UpdateConfig = &swarm.UpdateConfig{Order: swarm.UpdateOrderStartFirst}
	o["/services/db1"] = all[1]
	return newPage(t, v, o, false)
}

func TestDialogs_sayWhatHappensToTheDataOfReplicas(t *testing.T) {
	wantDialogs(t, tracked(t), map[string][]string{
		"node/node2/pause":     {"wait until n2 is active again: data."},
		"node/node2/remove":    {"The data of the volume data stays on n2. Replicas that need it wait"},
		"service/db1/restart":  {"It stops before its successor starts"},
		"service/web1/restart": {"Each new task starts before"},
	})
}

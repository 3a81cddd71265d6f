package manager

import (
	"time"

	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/datagroup"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/tasksite"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// VolumeCounts is the state of the swarm's local volumes.
type VolumeCounts struct {
	// Waiting has the number of tasks that wait for data, for the first maxVolumeWaits tasks.
	Waiting map[VolumeWait]int
	// Moving has the number of volumes that are being moved, for each phase of a move.
	Moving map[string]int
	// Standbys has an entry for each volume that has a standby, or should.
	Standbys map[string]*volumestatus.Standby
}

// VolumeWait is the data that a task of a service waits for.
type VolumeWait struct {
	Service, Volume string
	// Node is the hostname of the node that has the data, or had it. It is empty if no copy is the current one.
	Node  string
	State localvolume.State
}

// maxVolumeWaits limits the series of the metric, and the time of a scrape.
const maxVolumeWaits = 1000

func countVolumes(v *store.View, settings localvolume.Settings) VolumeCounts {
	c := VolumeCounts{Waiting: map[VolumeWait]int{}, Moving: map[string]int{
		string(localvolume.Checking): 0, string(localvolume.Stopping): 0,
		string(localvolume.Copying): 0, string(localvolume.Installing): 0,
	}}
	c.Standbys = datagroup.StandbyStatus(v, time.Now())
	for r := range records.All(v) {
		if r.Move != nil {
			c.Moving[string(r.Move.Phase)]++
		}
	}
	counted := 0
	for t := range records.Waiting(v) {
		r := tasksite.SiteOf(v, settings, t).Record
		if r == nil {
			continue // the task's status is about to change
		}
		service, node := t.GetServiceAnnotations().GetName(), r.Node
		if own := r.SeparateCopy(service); own != nil {
			node = own.Node
		}
		c.Waiting[VolumeWait{Service: service, Volume: r.Name, Node: node.String(), State: r.State}]++
		counted++
		if counted == maxVolumeWaits {
			break
		}
	}
	return c
}

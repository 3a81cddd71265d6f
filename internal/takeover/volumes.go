package takeover

import (
	"context"
	"fmt"
	"slices"
	"strings"

	api "github.com/moby/moby/api/types/swarm"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/api/swarmapi/convert"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// volumeChanges returns what changes for services with local volumes when skep manages them, as text.
func volumeChanges(ctx context.Context, v *view) (string, error) {
	services, err := v.services(ctx)
	if err != nil {
		return "", err
	}
	return describeVolumes(services), nil
}

func describeVolumes(services []api.Service) string {
	const row = "  %-40s volume %s\n"
	var waiting, stopping, idle []string
	for i := range services {
		spec, _ := convert.StoredServiceSpec(services[i].Spec, nil) // an error leaves the other fields valid
		s := &swarmv1.Service{Id: services[i].ID, Spec: spec}
		for _, m := range localvolume.MountsOfSlot(s, localvolume.FirstSlot(s)) {
			if !m.NeedsHome || !(localvolume.Settings{}).Waits(s) {
				continue
			}
			volume := m.Name
			if m.PerSlot && !localvolume.HasOneReplica(s) {
				volume += ", and one for each other replica"
			} else if m.Writes && !m.Exclusive {
				volume += ", only the first replica"
			}
			line := fmt.Sprintf(row, services[i].Spec.Name, volume)
			waiting = append(waiting, line)
			if r := spec.GetReplicated(); m.Writes && r != nil && r.GetReplicas() == 0 {
				idle = append(idle, line)
			}
		}
		if volume := localvolume.UnsharedVolume(s); volume != "" && localvolume.StartsFirst(s) {
			stopping = append(stopping, fmt.Sprintf(row, services[i].Spec.Name, volume))
		}
	}
	slices.Sort(waiting)
	slices.Sort(stopping)
	slices.Sort(idle)
	var b strings.Builder
	if len(waiting) > 0 {
		fmt.Fprintf(&b, "If the node with its volume fails, Docker starts a replica elsewhere with an empty volume.\n"+
			"Under skep, the replicas of these services wait for that node:\n%s"+
			"To let one start without its data: docker service update --label-add %s=%s SERVICE\n"+
			"For all of them, start skep daemon on the managers with --volume-policy %[3]s.\n",
			strings.Join(waiting, ""), skeplabel.VolumePolicy, skeplabel.VolumeLeave)
	}
	if len(idle) > 0 {
		b.WriteString("These services have no task that shows where their data is, and skep cannot ask the engines of\n" +
			"workers. Before you scale one up, run skep volume use VOLUME NODE:\n" + strings.Join(idle, ""))
	}
	if len(stopping) > 0 {
		b.WriteString("These services have the order start-first. skep stops their old task first, so that two tasks\n" +
			"never write to one volume:\n" + strings.Join(stopping, ""))
	}
	return b.String()
}

package stack

import (
	"cmp"
	"slices"
	"strings"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// noteZone names the time zone of a job's schedule. TZ in the job's environment does not count, because that would
// shift the schedules that are deployed already.
func (w *workload) noteZone() {
	schedule := skeplabel.ScheduleOf(&swarmv1.ServiceSpec{Annotations: &swarmv1.Annotations{Labels: w.spec.Labels}})
	if schedule.Zone() == nil {
		return
	}
	own := strings.TrimPrefix(*cmp.Or(w.Environment["TZ"], new("")), ":")
	if schedule.NamesZone || slices.Contains([]string{"", "UTC", "UTC0", "GMT"}, strings.TrimPrefix(own, "Etc/")) {
		w.note("job %s: its schedule is in the time zone %s", w.Name, schedule.Zone())
		return
	}
	if _, err := time.LoadLocation(own); err != nil || own == "Local" {
		own = "AREA/CITY" // TZ can also be a rule or a file
	}
	remedy := `set ` + skeplabel.Schedule + `: "` + w.spec.Labels[skeplabel.Schedule] + ` zone=` + own + `"`
	if w.triggers != nil && len(w.triggers.Schedule) > 0 {
		remedy = "add timezone: " + own + " beside cron in triggers.schedule"
	}
	w.warn("job %s: its schedule is in UTC, and not in the zone of its TZ; to change that, %s; to keep it, name UTC there",
		w.Name, remedy)
}

package plan_test

import (
	"strings"
	"testing"

	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

func TestNew_namesTheZoneOfAScheduleAndLeavesItAsItIs(t *testing.T) {
	for _, c := range []struct{ schedule, tz, want string }{
		{"0 3 * * *", "", "note job web: its schedule is in the time zone UTC"},
		{"0 3 * * *", "Etc/UTC", "note job web: its schedule is in the time zone UTC"},
		{"0 3 * * *", "Asia/Tokyo", `set skep.schedule: "0 3 * * * zone=Asia/Tokyo"`},
		{"0 3 * * *", "JST-9", "zone=AREA/CITY"},
		{"0 3 * * * zone=Asia/Tokyo", "Asia/Tokyo", "in the time zone Asia/Tokyo"},
		{"0 3 * * * zone=UTC", "Asia/Tokyo", "in the time zone UTC"},
		{"@every 1h", "Asia/Tokyo", ""},
	} {
		file := web("environment: [TZ=" + c.tz + "], deploy: {mode: replicated-job, labels: {skep.schedule: '" + c.schedule + "'}}")
		p := newWorld(t).want(file, c.want)
		if got := p.Services[0].Spec.Labels[skeplabel.Schedule]; got != c.schedule {
			t.Errorf("%s has become %s", c.schedule, got)
		}
		if c.want == "" && strings.Contains(p.String(), "zone") {
			t.Errorf("%s has no zone, but got %s", c.schedule, p)
		}
	}
	const job = "jobs: {dump: {image: a, environment: [TZ=Asia/Tokyo], triggers: {schedule: [{cron: '0 3 * * *'"
	newWorld(t).want(job+"}]}}}", "WARNING job dump", "add timezone: Asia/Tokyo")
	newWorld(t).want(job+", timezone: Asia/Tokyo}]}}}", "in the time zone Asia/Tokyo")
}

package schedule_test

import (
	"strings"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/schedule"
)

func TestNext(t *testing.T) {
	now := time.Date(2026, 3, 28, 12, 0, 0, 0, time.UTC) // the night before clocks change in Europe
	for _, test := range []struct {
		text  string
		after time.Duration // since the last run
		want  string
	}{
		{"0 3 * * *", time.Hour, "2026-03-29 03:00"},
		{"0 3 * * * zone=Europe/Berlin", time.Hour, "2026-03-29 01:00"},
		{"@daily", time.Hour, "2026-03-29 00:00"},
		{"*/15 * * * mon-fri", time.Minute, "2026-03-30 00:00"},
		{"0 3 * * *", 48 * time.Hour, "2026-03-27 03:00"}, // missed
		{"0 3 * * * missed=skip", 48 * time.Hour, "2026-03-29 03:00"},
		{"0 12 * * * missed=skip", 24 * time.Hour, "2026-03-28 12:00"}, // just now
	} {
		s, err := schedule.Parse(test.text)
		if err != nil {
			t.Errorf("%s: %v", test.text, err)
			continue
		}
		if got := s.Next(now.Add(-test.after), now).UTC().Format("2006-01-02 15:04"); got != test.want {
			t.Errorf("%s, last run %s ago: got %s, want %s", test.text, test.after, got, test.want)
		}
	}
}

func TestCheck(t *testing.T) {
	job, web := &swarmv1.ServiceSpec_ReplicatedJob{ReplicatedJob: &swarmv1.ReplicatedJob{}}, &swarmv1.ServiceSpec_Replicated{}
	for _, test := range []struct{ text, want string }{
		{"0 3 * * *", ""},
		{"3 o'clock", "want minute, hour, day, month and weekday"},
		{"", "want minute, hour"},
		{"0 0 30 2 *", "never comes"},
		{"0 3 * * * zone=Middle/Earth", `unknown time zone "Middle/Earth"`},
		{"0 3 * * * zone=Local", `unknown time zone "Local"`},
		{"0 3 * * * running=twice", "unknown option running=twice"},
	} {
		labels := &swarmv1.Annotations{Labels: map[string]string{swarmv1.LabelSchedule: test.text}}
		err := schedule.Check(&swarmv1.ServiceSpec{Annotations: labels, Mode: job})
		if (err == nil) != (test.want == "") || err != nil && !strings.Contains(err.Error(), test.want) {
			t.Errorf("%q: got %v, want %q", test.text, err, test.want)
		}
		if err := schedule.Check(&swarmv1.ServiceSpec{Annotations: labels, Mode: web}); err == nil || !strings.Contains(err.Error(), "only jobs") {
			t.Errorf("a service that is no job: got %v", err)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add("0 3 * * * zone=Asia/Tokyo running=replace missed=skip")
	f.Add("CRON_TZ=UTC @every 1h30m")
	f.Fuzz(func(t *testing.T, text string) {
		if s, err := schedule.Parse(text); err == nil {
			now := time.Unix(1e9, 0)
			if next := s.Next(now, now); !next.After(now) {
				t.Errorf("%q: the run after %s begins at %s", text, now, next)
			}
		}
	})
}

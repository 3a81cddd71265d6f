package skeplabel

import (
	"strings"
	"testing"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

func TestJobSchedule_Next(t *testing.T) {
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
		{"@every 90m", time.Hour, "2026-03-28 12:30"},
		{"@every 90m missed=skip", 90 * time.Minute, "2026-03-28 12:00"},
		{"@every 90m missed=skip", 4 * time.Hour, "2026-03-28 12:30"},
	} {
		s, err := parseSchedule(test.text)
		if err != nil {
			t.Errorf("%s: %v", test.text, err)
			continue
		}
		if got := s.Next(now.Add(-test.after), now).UTC().Format("2006-01-02 15:04"); got != test.want {
			t.Errorf("%s, last run %s ago: got %s, want %s", test.text, test.after, got, test.want)
		}
	}
}

func TestParseSchedule_rejects(t *testing.T) {
	for text, want := range map[string]string{
		"3 o'clock":                   "want minute, hour, day, month and weekday",
		"":                            "want minute, hour",
		"@reboot":                     "a swarm does not reboot",
		"0~30 3 * * *":                "random times",
		"0 3 * * 8":                   "above maximum",
		"0 3 * * 5-7/0":               "want minute",
		"0 3 * * * /bin/backup":       "want minute",
		", * * * *":                   "never comes",
		"0 0 30 2 *":                  "never comes",
		"0 3 * * * zone=Middle/Earth": `unknown time zone "Middle/Earth"`,
		"0 3 * * * zone=Local":        `unknown time zone "Local"`,
		"0 3 * * * running=twice":     "unknown option running=twice",
	} {
		if _, err := parseSchedule(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestParseSchedule_readsOptions(t *testing.T) {
	for options, want := range map[string]JobSchedule{
		"":                            {CatchUp: true},
		"running=skip missed=run":     {CatchUp: true},
		"running=replace missed=skip": {Replace: true},
	} {
		got, err := parseSchedule("@daily " + options)
		if err != nil || got.Replace != want.Replace || got.CatchUp != want.CatchUp {
			t.Errorf("%q: got %+v, %v, want %+v", options, got, err, want)
		}
	}
}

func TestServiceWarnings_nameALineThatCronReadsDifferently(t *testing.T) {
	for text, want := range map[string]int{
		"0 0 */2 * mon": 1, "0 0 1-7 * */7": 1,
		"0 0 */2 * mon days=either": 0, "0 0 */2 * mon days=both": 0, "0 0 */2 * *": 0, "0 0 1 * mon": 0, "@weekly": 0,
	} {
		got := ServiceWarnings(&swarmv1.ServiceSpec{
			Annotations: &swarmv1.Annotations{Labels: map[string]string{Schedule: text}},
			Mode:        &swarmv1.ServiceSpec_GlobalJob{GlobalJob: &swarmv1.GlobalJob{}},
		})
		if len(got) != want {
			t.Errorf("%q: got %q, want %d warnings", text, got, want)
		}
	}
}

func FuzzParseSchedule(f *testing.F) {
	f.Add("0 3 * * * zone=Asia/Tokyo running=replace missed=skip")
	f.Add("CRON_TZ=UTC @every 1h30m")
	f.Add("30 2 */2 March fri-7/2 days=both TZ=Australia/Lord_Howe")
	f.Fuzz(func(t *testing.T, text string) {
		if s, err := parseSchedule(text); err == nil {
			now := time.Unix(1e9, 0)
			if next := s.Next(now, now); !next.After(now) {
				t.Errorf("%q: the run after %s begins at %s", text, now, next)
			}
		}
	})
}

package skeplabel

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/robfig/cron/v3"
	"pgregory.net/rapid"

	"github.com/skep/skep/internal/testing/longtest"
)

// runsOf returns the first n times of a schedule after a given one.
func runsOf(t *testing.T, text string, after time.Time, n int) (runs []time.Time) {
	t.Helper()
	s, err := parseSchedule(text)
	if err != nil {
		t.Fatalf("%q: %v", text, err)
	}
	for range n {
		after = s.Next(after, after)
		runs = append(runs, after.UTC())
	}
	return runs
}

func TestParseSchedule_takesTheSpellingsOfCrontab(t *testing.T) {
	start := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for text, plain := range map[string]string{
		"0 3 * * 7":                      "0 3 * * 0",
		"0 3 * * 07":                     "0 3 * * 0",
		"0 3 * * 5-7":                    "0 3 * * 0,5,6",
		"0 3 * * 7-7":                    "0 3 * * 0",
		"0 3 * * 0-7":                    "0 3 * * *",
		"0 3 * * 0-0":                    "0 3 * * 0",
		"0 3 * * 1-7/2":                  "0 3 * * 0,1,3,5",
		"0 3 * * 2-7/2":                  "0 3 * * 2,4,6",
		"0 3 * * 1,7":                    "0 3 * * 0,1",
		"0 3 * * Fri-SUN":                "0 3 * * 0,5,6",
		"0 3 * * sun-tue,Thu":            "0 3 * * 0,1,2,4",
		"0 3 * JAN,June Monday-friday":   "0 3 * 1,6 1-5",
		"*/20 1-9/4,23 * */6 *":          "0,20,40 1,5,9,23 * 1,7 *",
		" 00\t03 \t*  * *\n":             "0 3 * * *",
		"@hourly":                        "0 * * * *",
		"@daily":                         "0 0 * * *",
		"@midnight":                      "0 0 * * *",
		"@WEEKLY":                        "0 0 * * 0",
		"@monthly":                       "0 0 1 * *",
		"@yearly":                        "0 0 1 1 *",
		"@annually":                      "0 0 1 1 *",
		"CRON_TZ=Asia/Tokyo 0 12 * * *":  "0 3 * * *",
		`TZ="Asia/Tokyo"` + "\n@daily":   "0 15 * * *",
		"0 12 * * * zone=Asia/Kathmandu": "15 6 * * *",
	} {
		if got, want := runsOf(t, text, start, 30), runsOf(t, plain, start, 30); !slices.Equal(got, want) {
			t.Errorf("%q: got %v, want %v", text, got, want)
		}
	}
}

func TestJobSchedule_combinesDayAndWeekday(t *testing.T) {
	start := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC) // a Thursday
	for text, want := range map[string]string{
		"0 0 13 * fri":              "26-01-02 26-01-09 26-01-13",
		"0 0 13 * *":                "26-01-13 26-02-13 26-03-13",
		"0 0 * * fri":               "26-01-02 26-01-09 26-01-16",
		"0 0 13 * 0-7":              "26-01-02 26-01-03 26-01-04",
		"0 0 1-7 * mon days=both":   "26-01-05 26-02-02 26-03-02",
		"0 0 29 2 mon days=both":    "44-02-29 72-02-29 12-02-29",
		"0 0 */10 * mon":            "26-01-05 26-01-11 26-01-12", // as in earlier releases
		"0 0 */10 * mon days=both":  "26-05-11 26-06-01 26-08-31",
		"0 0 * * fri days=either":   "26-01-02 26-01-09 26-01-16",
		"0 0 */10 * * running=skip": "26-01-11 26-01-21 26-01-31",
	} {
		var got []string
		for _, at := range runsOf(t, text, start, 3) {
			got = append(got, at.Format("06-01-02"))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%q: got %v, want %s", text, got, want)
		}
	}
}

func TestJobSchedule_whenClocksChange(t *testing.T) {
	for _, c := range []struct{ text, after, want string }{ // times are in UTC
		{"30 2 * * * zone=Europe/Berlin", "2026-03-28 00:00", "28 01:30, 29 01:00, 30 00:30"},
		{"30 2 * * * zone=Europe/Berlin", "2026-10-24 00:00", "24 00:30, 25 00:30, 26 01:30"},
		{"30 2 * * * zone=Europe/Berlin", "2026-10-25 01:10", "26 01:30, 27 01:30, 28 01:30"},
		{"0 */2 * * * zone=Europe/Berlin", "2026-03-28 22:00", "28 23:00, 29 01:00, 29 02:00"},
		{"*/15 * * * * zone=Europe/Berlin", "2026-03-29 00:30", "29 00:45, 29 01:00, 29 01:15"},
		{"*/15 * * * * zone=Europe/Berlin", "2026-10-25 00:30", "25 00:45, 25 01:00, 25 01:15"},
		{"30 * * * * zone=Europe/Berlin", "2026-03-29 00:00", "29 00:30, 29 01:30, 29 02:30"},
		{"@daily zone=America/Santiago", "2026-09-05 00:00", "05 04:00, 06 04:00, 07 03:00"},
		{"@daily zone=America/Havana", "2026-10-31 00:00", "31 04:00, 01 04:00, 02 05:00"},
		{"15 2 * * * zone=Australia/Lord_Howe", "2026-10-02 00:00", "02 15:45, 03 15:30, 04 15:15"},
		{"45 1 * * * zone=Australia/Lord_Howe", "2026-04-03 00:00", "03 14:45, 04 14:45, 05 15:15"},
		{"0 12 * * * zone=Europe/Berlin", "2040-12-30 00:00", "30 11:00, 31 11:00, 01 11:00"},
	} {
		after, err := time.Parse("2006-01-02 15:04", c.after)
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, at := range runsOf(t, c.text, after, 3) {
			got = append(got, at.Format("02 15:04"))
		}
		if strings.Join(got, ", ") != c.want {
			t.Errorf("%q after %s: got %v, want %s", c.text, c.after, got, c.want)
		}
	}
}

// The model looks at the clock each minute around a change of the zone's offset.
func TestJobSchedule_losesAndDoublesNoRunWhenClocksChange(t *testing.T) {
	zones := []string{
		"Europe/Berlin", "America/New_York", "America/Santiago", "America/Havana", "Asia/Beirut", "America/Nuuk",
		"Australia/Lord_Howe", "Pacific/Chatham", "Antarctica/Troll", "Africa/Casablanca", "Pacific/Apia",
	}
	longtest.Check(t, func(t *rapid.T) {
		text := fmt.Sprintf("%s %s * * %s zone=%s",
			rapid.SampledFrom([]string{"0", "30", "59", "*/15", "10,40", "*"}).Draw(t, "minute"),
			rapid.SampledFrom([]string{"*", "0", "1", "2", "3", "23", "*/2", "1-3", "0-23"}).Draw(t, "hour"),
			rapid.SampledFrom([]string{"*", "sat", "sun"}).Draw(t, "weekday"),
			rapid.SampledFrom(zones).Draw(t, "zone"))
		s, err := parseSchedule(text)
		if err != nil {
			t.Fatal(err)
		}
		c := s.calendar
		month := rapid.IntRange(1, 12*35).Draw(t, "month")
		_, change := time.Date(2011, time.Month(month), 1, 0, 0, 0, 0, c.zone).ZoneBounds()
		if change.IsZero() {
			return
		}
		matches := func(wall time.Time) bool {
			return c.includesDate(wall) && includes(c.hours, wall.Hour()) && includes(c.minutes, wall.Minute())
		}
		last := change.Truncate(time.Minute).Add(-26 * time.Hour)
		latest := wallClock(last)
		for now := last.Add(time.Minute); now.Before(change.Add(26 * time.Hour)); now = now.Add(time.Minute) {
			var due bool
			for latest.Before(wallClock(now)) {
				latest = latest.Add(time.Minute)
				due = due || matches(latest)
			}
			if c.hours&allHours == allHours {
				due = matches(wallClock(now))
			}
			if next := c.next(now.Add(-time.Second)); next.Equal(now) != due || next.Before(now) {
				t.Fatalf("%q just before %s: got %s; due: %v", text, now, next, due)
			}
			if !due {
				continue
			}
			if next := c.next(last); !next.Equal(now) {
				t.Fatalf("%q after %s: got %s, want %s", text, last, next, now)
			}
			last = now
		}
	})
}

// Earlier releases passed the line to the package cron as it was.
func FuzzParseSchedule_keepsTheTimesOfEarlierReleases(f *testing.F) {
	for _, line := range []string{
		"0 3 * * *", "5/10 ? */2 JAN-jun 1/2", "0 0 1,,2 * *,1", "+1 0 1 * sun-0", "0 0 29 2 0-0/2", "0 0 1 * */1",
		"@every 0s", "@every -1h", "@every 1500ms", "@weekly",
	} {
		f.Add(line)
	}
	f.Fuzz(func(t *testing.T, line string) {
		if strings.Contains(line, "=") {
			return
		}
		old, err := cron.ParseStandard(strings.Join(strings.Fields(line), " "))
		if err != nil || old.Next(time.Unix(0, 0).UTC()).IsZero() {
			return
		}
		after := time.Unix(18e8, 5).UTC()
		for _, got := range runsOf(t, line, after, 5) {
			if want := old.Next(after); !want.IsZero() && !got.Equal(want) {
				t.Fatalf("%q after %s: got %s, want %s", line, after, got, want)
			}
			after = got
		}
	})
}

package skeplabel

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/robfig/cron/v3"
)

// calendar is the five fields of a cron line, in a time zone. The package cron only parses them: its own
// search loses and doubles times when clocks change.
type calendar struct {
	// Bit n is set if the field includes n.
	minutes, hours, days, months, weekdays uint64
	// bothDays is set if a date must match days and weekdays. Otherwise one of them is enough.
	bothDays bool
	zone     *time.Location
}

const (
	allHours = 1<<24 - 1
	// wildcard is the bit that the package cron sets in a field that is "*".
	wildcard = 1 << 63
	// searchYears exceeds the longest time until the 29th of February has the same weekday again.
	searchYears = 41
)

// parseCron parses five fields, or a word such as @daily.
func parseCron(fields []string) (cron.Schedule, error) {
	fields = strings.Fields(strings.ToLower(strings.Join(fields, " ")))
	if len(fields) == 5 {
		fields[3] = abbreviate(fields[3])
		fields[4] = withSundayAsZero(abbreviate(fields[4]))
	}
	line := strings.Join(fields, " ")
	switch {
	case line == "@reboot":
		return nil, errors.New("a swarm does not reboot; to run a job once on each node, " +
			"use --mode global-job without this label")
	case strings.Contains(line, "~"):
		return nil, errors.New("random times (~) are not supported; choose a number")
	}
	parsed, err := cron.ParseStandard(line)
	if err != nil {
		return nil, fmt.Errorf("%w; want minute, hour, day, month and weekday, such as 0 3 * * *", err)
	}
	return parsed, nil
}

// abbreviate cuts the full names of months and weekdays to three letters.
func abbreviate(field string) string {
	const names = "january february march april june july august september october november december " +
		"sunday monday tuesday wednesday thursday friday saturday"
	for name := range strings.FieldsSeq(names) {
		field = strings.ReplaceAll(field, name, name[:3])
	}
	return field
}

// toSunday matches a range of weekdays that ends on Sunday. Its groups are the first day and the step.
var toSunday = regexp.MustCompile(`^(0*[0-7]|[a-z]{3})-(?:0*[07]|sun)(?:/0*([1-9][0-9]?))?$`)

// withSundayAsZero rewrites a list of weekdays in which the week may end on Sunday, as in 7, 5-7 or fri-sun.
func withSundayAsZero(field string) string {
	var items []string
	for item := range strings.SplitSeq(field, ",") {
		if day, _, _ := strings.Cut(item, "/"); weekdayNumber(day) == 7 {
			item = "7-" + item
		}
		match := toSunday.FindStringSubmatch(item)
		if match == nil {
			items = append(items, item)
			continue
		}
		first := weekdayNumber(match[1])
		last, _, _ := strings.Cut(item[len(match[1])+1:], "/")
		if first < 0 || first == 0 && weekdayNumber(last) == 0 {
			items = append(items, item)
			continue
		}
		step, _ := strconv.Atoi(match[2]) // 0 if there is none
		for day := first; day <= 7; day += max(step, 1) {
			items = append(items, strconv.Itoa(day%7))
		}
	}
	return strings.Join(items, ",")
}

// weekdayNumber returns the value of a number or of a weekday's name, and -1 for other text.
func weekdayNumber(text string) int {
	if n, err := strconv.Atoi(text); err == nil {
		return n
	}
	return slices.Index([]string{"sun", "mon", "tue", "wed", "thu", "fri", "sat"}, text)
}

func newCalendar(s *cron.SpecSchedule, zone *time.Location) *calendar {
	return &calendar{
		minutes: s.Minute, hours: s.Hour, days: s.Dom, months: s.Month, weekdays: s.Dow,
		bothDays: (s.Dom|s.Dow)&wildcard != 0, zone: zone,
	}
}

// next returns the first time after the given one, or zero if there is none.
//
// When clocks change, a line for all hours keeps its rhythm: it matches whatever the clock shows. Other lines
// match each of their times once: a skipped time when the clock jumps, a repeated time on its first occurrence.
func (c *calendar) next(after time.Time) time.Time {
	hourly := c.hours&allHours == allHours
	t := after.In(c.zone)
	passed := wallClock(t)
	if start, _ := t.ZoneBounds(); !hourly && !start.IsZero() {
		if before := wallClock(start.Add(-time.Nanosecond)); before.After(passed) {
			passed = before
		}
	}
	for wall := c.nextWallClock(passed); !wall.IsZero(); {
		at, end := t.Add(wall.Sub(wallClock(t))), endOfOffset(t)
		switch {
		case at.Before(t):
			return t // the clock has jumped over it
		case end.IsZero() || at.Before(end):
			return at
		}
		t = end
		if hourly {
			wall = c.nextWallClock(wallClock(t).Add(-time.Nanosecond))
		}
	}
	return time.Time{}
}

// endOfOffset returns a time after t before which the offset of t's zone does not change; zero if it never does.
func endOfOffset(t time.Time) time.Time {
	_, end := t.ZoneBounds()
	if !end.IsZero() && !end.After(t) {
		return t.Add(24 * time.Hour) // ZoneBounds can end a leap year one day early
	}
	return end
}

// wallClock returns what a clock in t's zone shows, as a time in UTC.
func wallClock(t time.Time) time.Time {
	_, offset := t.Zone()
	return t.UTC().Add(time.Duration(offset) * time.Second)
}

// nextWallClock is like next for the results of wallClock, which never jump.
func (c *calendar) nextWallClock(after time.Time) time.Time {
	const day = 24 * time.Hour
	limit := after.AddDate(searchYears, 0, 0)
	for t := after.Truncate(time.Minute).Add(time.Minute); t.Before(limit); {
		switch {
		case !c.includesDate(t):
			t = t.Truncate(day).Add(day)
		case !includes(c.hours, t.Hour()):
			t = t.Truncate(time.Hour).Add(time.Hour)
		case !includes(c.minutes, t.Minute()):
			t = t.Add(time.Minute)
		default:
			return t
		}
	}
	return time.Time{}
}

func (c *calendar) includesDate(t time.Time) bool {
	day, weekday := includes(c.days, t.Day()), includes(c.weekdays, int(t.Weekday()))
	if c.bothDays {
		return includes(c.months, int(t.Month())) && day && weekday
	}
	return includes(c.months, int(t.Month())) && (day || weekday)
}

// neverComes reports whether no time matches, as on the 30th of February.
func (c *calendar) neverComes() bool {
	return c.minutes == 0 || c.hours == 0 || c.nextWallClock(time.Unix(0, 0).UTC()).IsZero()
}

func includes(field uint64, n int) bool { return field>>n&1 == 1 }

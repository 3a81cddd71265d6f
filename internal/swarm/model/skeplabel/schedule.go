package skeplabel

import (
	"errors"
	"fmt"
	"strings"
	"time"
	_ "time/tzdata" // a leader without a database of time zones must know the same ones

	"github.com/robfig/cron/v3"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// JobSchedule is the value of Schedule: the times at which a job runs.
type JobSchedule struct {
	// Replace is set if a run that still goes on is stopped for the next one. Otherwise the next one
	// is left out.
	Replace bool
	// CatchUp is set if a run for which there was no leader begins when there is one again.
	CatchUp bool
	// NamesZone is false if the schedule is in UTC only by default.
	NamesZone bool

	calendar *calendar     // nil for @every
	every    time.Duration // whole seconds, at least minInterval
	// objection is why a new label must not have this value. Earlier releases have accepted it, so it works in
	// stored services.
	objection error
	// isAmbiguous is set if day and weekday are both restricted, and one begins with *, as in */2. cron then
	// needs both to match, but stored services rely on one being enough.
	isAmbiguous bool
}

const (
	// punctual is how late a run may begin without being missed: an election may take that long.
	punctual = time.Minute
	// minInterval is the least duration of @every.
	minInterval = time.Second
)

// parseSchedule parses a schedule: the five fields of cron, or a word such as @daily, and options.
func parseSchedule(text string) (*JobSchedule, error) {
	s := &JobSchedule{CatchUp: true}
	var fields []string
	var zone, days string
	for word := range strings.FieldsSeq(text) {
		name, value, option := strings.Cut(word, "=")
		switch {
		case !option:
			fields = append(fields, word)
		case name == "zone", name == "CRON_TZ", name == "TZ":
			zone = strings.Trim(value, `"'`)
		case word == "running=skip", word == "running=replace":
			s.Replace = value == "replace"
		case word == "missed=run", word == "missed=skip":
			s.CatchUp = value == "run"
		case word == "days=both", word == "days=either":
			days = value
		default:
			const options = "zone=, running=skip, running=replace, missed=run, missed=skip, days=both and days=either"
			return nil, fmt.Errorf("unknown option %s: they are %s", word, options)
		}
	}
	s.NamesZone = zone != ""
	location, err := time.LoadLocation(zone)
	if err != nil || zone == "Local" {
		return nil, fmt.Errorf("unknown time zone %q: use a name such as Europe/Berlin", zone)
	}
	if err := s.setTimes(fields, location, days); err != nil {
		return nil, fmt.Errorf("%q: %w", strings.Join(fields, " "), err)
	}
	return s, nil
}

// setTimes sets calendar or every. days is the value of that option.
func (s *JobSchedule) setTimes(fields []string, zone *time.Location, days string) error {
	parsed, err := parseCron(fields)
	if err != nil {
		return err
	}
	switch parsed := parsed.(type) {
	case cron.ConstantDelaySchedule:
		s.every = parsed.Delay
		if asked, _ := time.ParseDuration(strings.ToLower(fields[1])); asked < minInterval {
			s.objection = fmt.Errorf("@every %s: the least interval is %s", fields[1], minInterval)
		}
	case *cron.SpecSchedule:
		s.calendar = newCalendar(parsed, zone)
		s.calendar.bothDays = s.calendar.bothDays || days == "both"
		if s.calendar.neverComes() {
			return errors.New("this time never comes")
		}
		s.isAmbiguous = days == "" && !s.calendar.bothDays && (fields[2][0] == '*' || fields[4][0] == '*')
	}
	return nil
}

// ParseSchedule parses a value of Schedule that is not stored yet.
func ParseSchedule(text string) (*JobSchedule, error) {
	s, err := parseSchedule(text)
	if err != nil {
		return nil, err
	}
	return s, s.objection
}

// ScheduleOf returns the schedule of a job, or nil if it has none.
func ScheduleOf(spec *swarmv1.ServiceSpec) *JobSchedule {
	return valueOf(spec.GetAnnotations(), Schedule, parseSchedule)
}

// Zone returns the time zone of the schedule. It is nil for @every, and for a nil schedule.
func (s *JobSchedule) Zone() *time.Location {
	if s == nil || s.calendar == nil {
		return nil
	}
	return s.calendar.zone
}

func checkSchedule(s *JobSchedule, spec *swarmv1.ServiceSpec) error {
	if spec.GetReplicatedJob() == nil && spec.GetGlobalJob() == nil {
		return errors.New("only jobs run by the clock: create the service with --mode replicated-job or global-job")
	}
	return s.objection
}

// scheduleWarning returns a sentence if the schedule of a job does not mean what it means in a crontab.
func scheduleWarning(spec *swarmv1.ServiceSpec) string {
	if s := ScheduleOf(spec); s == nil || !s.isAmbiguous {
		return ""
	}
	return "label " + Schedule + ": the job runs when the day or the weekday matches, while cron needs both " +
		"if one begins with *; add days=both or days=either"
}

// Next returns when the next run begins, after one that was due or has ended at the given time. If
// that is not after now, it is to begin now.
func (s *JobSchedule) Next(after, now time.Time) time.Time {
	var missed time.Duration // runs that were due in this time are left out
	if !s.CatchUp {
		missed = max(0, now.Add(-punctual).Sub(after))
	}
	if s.calendar != nil {
		return s.calendar.next(after.Add(missed))
	}
	return after.Truncate(time.Second).Add(missed.Truncate(s.every)).Add(s.every)
}

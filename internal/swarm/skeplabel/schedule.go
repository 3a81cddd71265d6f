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
	times cron.Schedule
	// Replace is set if a run that still goes on is stopped for the next one. Otherwise the next one
	// is left out.
	Replace bool
	// CatchUp is set if a run for which there was no leader begins when there is one again.
	CatchUp bool
}

// punctual is how late a run may begin without being missed: an election may take that long.
const punctual = time.Minute

// parseSchedule parses a schedule: the five fields of cron, or a word such as @daily, and then options.
func parseSchedule(text string) (*JobSchedule, error) {
	s := &JobSchedule{CatchUp: true}
	var fields []string
	zone := "UTC"
	for word := range strings.FieldsSeq(text) {
		name, value, option := strings.Cut(word, "=")
		switch {
		case !option:
			fields = append(fields, word)
		case name == "zone":
			zone = value
		case word == "running=skip", word == "running=replace":
			s.Replace = value == "replace"
		case word == "missed=run", word == "missed=skip":
			s.CatchUp = value == "run"
		default:
			const options = "zone=, running=skip, running=replace, missed=run and missed=skip"
			return nil, fmt.Errorf("unknown option %s: they are %s", word, options)
		}
	}
	location, err := time.LoadLocation(zone)
	if err != nil || zone == "Local" {
		return nil, fmt.Errorf("unknown time zone %q: use a name such as Europe/Berlin", zone)
	}
	line := strings.Join(fields, " ")
	s.times, err = cron.ParseStandard(line)
	if err != nil {
		return nil, fmt.Errorf("%q: %w; want minute, hour, day, month and weekday, such as 0 3 * * *", line, err)
	}
	if spec, ok := s.times.(*cron.SpecSchedule); ok {
		spec.Location = location
	}
	if s.times.Next(time.Unix(0, 0)).IsZero() {
		return nil, fmt.Errorf("%q never comes", line)
	}
	return s, nil
}

// ScheduleOf returns the schedule of a job, or nil if it has none.
func ScheduleOf(spec *swarmv1.ServiceSpec) *JobSchedule {
	return valueOf(spec.GetAnnotations(), Schedule, parseSchedule)
}

func checkSchedule(_ *JobSchedule, spec *swarmv1.ServiceSpec) error {
	if spec.GetReplicatedJob() == nil && spec.GetGlobalJob() == nil {
		return errors.New("only jobs run by the clock: create the service with --mode replicated-job or global-job")
	}
	return nil
}

// Next returns when the next run begins, after one that was due or has ended at the given time. If
// that is not after now, it is to begin now.
func (s *JobSchedule) Next(after, now time.Time) time.Time {
	if !s.CatchUp && after.Before(now.Add(-punctual)) {
		after = now.Add(-punctual)
	}
	return s.times.Next(after)
}

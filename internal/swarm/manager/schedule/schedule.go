// Package schedule has the times at which jobs run by the clock. Users set them in the service label
// skep.schedule. The package is PURE.
package schedule

import (
	"errors"
	"fmt"
	"strings"
	"time"
	_ "time/tzdata" // a leader without a database of time zones must know the same ones

	"github.com/robfig/cron/v3"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
)

// Schedule says when a job runs.
type Schedule struct {
	times cron.Schedule
	// Replace is set if a run that still goes on is stopped for the next one. Otherwise the next one
	// is left out.
	Replace bool
	// CatchUp is set if a run for which there was no leader begins when there is one again.
	CatchUp bool
}

// punctual is how late a run may begin without being missed: an election may take that long.
const punctual = time.Minute

// Parse parses a schedule: the five fields of cron, or a word such as @daily, and then options.
func Parse(text string) (*Schedule, error) {
	s := &Schedule{CatchUp: true}
	var fields []string
	zone := "UTC"
	for word := range strings.FieldsSeq(text) {
		name, value, option := strings.Cut(word, "=")
		switch {
		case !option:
			fields = append(fields, word)
			continue
		case name == "zone":
			zone = value
			continue
		case word == "running=skip":
			s.Replace = false
			continue
		case word == "running=replace":
			s.Replace = true
			continue
		case word == "missed=run":
			s.CatchUp = true
			continue
		case word == "missed=skip":
			s.CatchUp = false
			continue
		}
		return nil, invalid("unknown option %s: they are zone=, running=skip, running=replace, missed=run and missed=skip", word)
	}
	location, err := time.LoadLocation(zone)
	if err != nil || zone == "Local" {
		return nil, invalid("unknown time zone %q: use a name such as Europe/Berlin", zone)
	}
	if s.times, err = cron.ParseStandard(strings.Join(fields, " ")); err != nil {
		return nil, invalid("%q: %w; want minute, hour, day, month and weekday, such as 0 3 * * *", strings.Join(fields, " "), err)
	}
	if spec, ok := s.times.(*cron.SpecSchedule); ok {
		spec.Location = location
	}
	if s.times.Next(time.Unix(0, 0)).IsZero() {
		return nil, invalid("%q never comes", strings.Join(fields, " "))
	}
	return s, nil
}

func invalid(format string, args ...any) error {
	return fmt.Errorf("label "+swarmv1.LabelSchedule+": "+format, args...)
}

// Of returns the schedule of a job; nil if it has none, and also if it is invalid: it has been
// checked when it was set.
func Of(spec *swarmv1.ServiceSpec) *Schedule {
	text, ok := spec.GetAnnotations().GetLabels()[swarmv1.LabelSchedule]
	if !ok {
		return nil
	}
	s, _ := Parse(text)
	return s
}

// Check returns an error if a service has an invalid schedule.
func Check(spec *swarmv1.ServiceSpec) error {
	text, ok := spec.GetAnnotations().GetLabels()[swarmv1.LabelSchedule]
	if !ok {
		return nil
	}
	if spec.GetReplicatedJob() == nil && spec.GetGlobalJob() == nil {
		return errors.New("label " + swarmv1.LabelSchedule + ": only jobs run by the clock: create the service with --mode replicated-job or global-job")
	}
	_, err := Parse(text)
	return err
}

// Next returns when the next run begins, after one that was due or has ended at the given time. If
// that is not after now, it is to begin now.
func (s *Schedule) Next(after, now time.Time) time.Time {
	if !s.CatchUp && after.Before(now.Add(-punctual)) {
		after = now.Add(-punctual)
	}
	return s.times.Next(after)
}

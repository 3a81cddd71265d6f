package snapshot

import (
	"encoding/json"
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strings"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/lib/restic"
	"github.com/skep/skep/internal/swarm/model/resource"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// SettingsName is the private record with the Settings. The resource RecordName has the Record.
const (
	SettingsName = resource.PrivatePrefix + "snapshot"
	RecordKind   = "skep.snapshot"
	RecordName   = RecordKind + "/state"
)

// The defaults of the settings. With KeepAll, nothing is removed from the repository.
const (
	DefaultSchedule = "0 3 * * *"
	DefaultKeep     = "within=3d,daily=14,weekly=8,monthly=12"
	KeepAll         = "all"
)

const (
	// RetryPause is the longest time from a failure to the next attempt, and firstRetryPause the shortest.
	RetryPause      = 30 * time.Minute
	firstRetryPause = time.Minute
	// upkeepPause lets the upkeep run about once a day with any schedule. It locks the whole repository.
	upkeepPause = 12 * time.Hour
)

// Settings say where and when the swarm saves snapshots.
type Settings struct {
	Repository restic.Repository
	// RepositoryID is restic's ID of the repository.
	RepositoryID string
	// Schedule is like the label skep.schedule. Keep is KeepAll, or has restic's --keep flags as DefaultKeep does.
	Schedule, Keep string
	// Since is the time of the last setup.
	Since time.Time
}

// SettingsOf returns the settings in the secret SettingsName, or nil without that secret.
func SettingsOf(stored *swarmv1.Secret) (s *Settings) {
	_ = json.Unmarshal(stored.GetSpec().GetData(), &s) // only a setup writes it
	return s
}

var keepRule = regexp.MustCompile(`^((last|hourly|daily|weekly|monthly|yearly)=[1-9]\d{0,4}|within=([1-9]\d{0,3}[ymdh])+)$`)

// KeepFlags returns the flags of restic forget for a value of Settings.Keep. Each rule keeps the newest snapshot.
func KeepFlags(keep string) (flags []string, _ error) {
	if keep == KeepAll {
		return nil, nil
	}
	for rule := range strings.SplitSeq(keep, ",") {
		if rule = strings.TrimSpace(rule); !keepRule.MatchString(rule) {
			return nil, fmt.Errorf("invalid retention %.80q: use all, or rules such as %s; last, hourly and yearly "+
				"work too", rule, DefaultKeep)
		}
		flags = append(flags, "--keep-"+rule)
	}
	return flags, nil
}

// Record has the results of the work on one repository.
type Record struct {
	RepositoryID  string
	Stacks        map[string]Status
	Swarm, Upkeep Status
	Reading       Reading `json:",omitzero"`
}

// RecordOf returns the record in the resource RecordName. One that is about another repository counts as empty.
func (s *Settings) RecordOf(stored *swarmv1.Resource) (r Record) {
	if json.Unmarshal(stored.GetPayload().GetValue(), &r) != nil || r.RepositoryID != s.RepositoryID || r.Stacks == nil {
		return Record{RepositoryID: s.RepositoryID, Stacks: map[string]Status{}}
	}
	return r
}

// OptsOut reports whether the labels of a service or a volume keep its data out of snapshots.
func OptsOut(labels map[string]string) bool { return labels[skeplabel.Snapshot] == "false" }

// Stacks returns the stacks with a service that has not opted out, each with the time when the first one was created.
func Stacks(services iter.Seq[*swarmv1.Service]) map[string]time.Time {
	all := map[string]time.Time{}
	for s := range services {
		labels := s.GetSpec().GetAnnotations().GetLabels()
		created := s.GetMeta().GetCreatedAt().AsTime()
		stack := labels[swarmv1.LabelStack]
		if stack != "" && !OptsOut(labels) && !skeplabel.IsOneOff(s) && (all[stack].IsZero() || created.Before(all[stack])) {
			all[stack] = created
		}
	}
	return all
}

// OverviewOf takes the secret SettingsName and the resource RecordName, which may be nil, and all services.
func OverviewOf(settings *swarmv1.Secret, stored *swarmv1.Resource, services iter.Seq[*swarmv1.Service]) Overview {
	s := SettingsOf(settings)
	if s == nil {
		return Overview{}
	}
	r := s.RecordOf(stored)
	o := Overview{Repository: s.Repository.String(), Schedule: s.Schedule, Keep: s.Keep, Stacks: map[string]Status{}}
	o.Swarm = s.withDue(r.Swarm, s.Since)
	o.Upkeep = s.upkeepOf(r)
	o.Damage = r.Reading.Damage
	for stack, created := range Stacks(services) {
		o.Stacks[stack] = s.withDue(r.Stacks[stack], created)
	}
	return o
}

// upkeepOf returns the status of the upkeep, with the time of its next attempt.
func (s *Settings) upkeepOf(r Record) Status {
	status := r.Upkeep
	if r.Reading.Damage == "" {
		return s.withDue(status, status.Time.Add(upkeepPause))
	}
	// Damage lasts until a user repairs it, so quick retries would only cost traffic.
	status.Due = s.withDue(Status{}, status.Tried.Add(upkeepPause)).Due
	return status
}

// withDue sets the time of the next attempt, which is after earliest unless the last one has failed.
func (s *Settings) withDue(status Status, earliest time.Time) Status {
	if schedule, err := skeplabel.ParseSchedule(s.Schedule); err == nil { // the setup has checked it
		after := slices.MaxFunc([]time.Time{earliest, s.Since, status.Tried}, time.Time.Compare)
		status.Due = schedule.Next(after, after)
	}
	// The pause is as long as the failures have lasted, so a node that only restarts delays a snapshot by little.
	pause := min(max(status.Tried.Sub(status.FailingSince), firstRetryPause), RetryPause)
	if retry := status.Tried.Add(pause); status.Error != "" && retry.Before(status.Due) {
		status.Due = retry
	}
	return status
}

package snapshot

import (
	"encoding/json"
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strconv"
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

// TestOff ends the schedule of tests in a SetupRequest.
const TestOff = "off"

// MinLimitUpload is the lowest limit, in bytes per second. With less, restic would take in no data for so long that a node
// gives its export up.
const MinLimitUpload = 256 << 10

const (
	// HeartbeatInterval is the time between two signs of life of work in progress. No work has a limit on its duration.
	HeartbeatInterval = 20 * time.Second
	// HeartbeatTimeout is the time after the last one at which the work counts as interrupted. Until then, it is neither
	// due nor late, on any manager.
	HeartbeatTimeout = 3 * HeartbeatInterval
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
	// Test is the schedule of tests, or empty. TestSince is the time of its last change.
	Test      string    `json:",omitempty"`
	TestSince time.Time `json:",omitzero"`
	// LimitUpload is the most bytes that a manager sends to the repository in a second, or zero.
	LimitUpload int64 `json:",omitempty"`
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

// KeepsAtLeast reports whether a retention certainly keeps each snapshot that a former one keeps. Both must be valid.
func KeepsAtLeast(keep, former string) bool {
	if keep == KeepAll || former == KeepAll {
		return keep == KeepAll
	}
	rules := keepRules(keep)
	for name, was := range keepRules(former) {
		// Both are a number, and for within also units. Different units are not compared.
		count, unit := splitNumber(rules[name])
		formerCount, formerUnit := splitNumber(was)
		if unit != formerUnit || count < formerCount {
			return false
		}
	}
	return true
}

// keepRules returns the values of a retention's rules, by name.
func keepRules(keep string) map[string]string {
	rules := map[string]string{}
	for rule := range strings.SplitSeq(keep, ",") {
		name, value, _ := strings.Cut(strings.TrimSpace(rule), "=")
		rules[name] = value
	}
	return rules
}

// splitNumber returns the number with which a text begins, or 0, and the rest.
func splitNumber(text string) (number int, rest string) {
	rest = strings.TrimLeft(text, "0123456789")
	number, _ = strconv.Atoi(strings.TrimSuffix(text, rest)) // 0 without digits
	return number, rest
}

// Record has the results of the work on one repository.
type Record struct {
	RepositoryID  string
	Stacks        map[string]Status
	Tests         map[string]Status `json:",omitempty"`
	Swarm, Upkeep Status
	Reading       Reading `json:",omitzero"`
}

// RecordOf returns the record in the resource RecordName. One that is about another repository counts as empty.
func (s *Settings) RecordOf(stored *swarmv1.Resource) (r Record) {
	if json.Unmarshal(stored.GetPayload().GetValue(), &r) != nil || r.RepositoryID != s.RepositoryID || r.Stacks == nil {
		r = Record{RepositoryID: s.RepositoryID, Stacks: map[string]Status{}}
	}
	if r.Tests == nil {
		r.Tests = map[string]Status{}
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
	o := Overview{
		Repository: s.Repository.String(), Schedule: s.Schedule, Keep: s.Keep, Test: s.Test, LimitUpload: s.LimitUpload,
		Stacks: map[string]Status{}, Tests: map[string]Status{},
	}
	o.Swarm = s.withDue(r.Swarm, s.Since)
	o.Upkeep = s.upkeepOf(r)
	o.Damage = r.Reading.Damage
	for stack, created := range Stacks(services) {
		o.Stacks[stack] = s.withDue(r.Stacks[stack], created)
		if test := s.testOf(r, stack); !test.Due.IsZero() || !test.Tried.IsZero() {
			o.Tests[stack] = test
		}
		// The upkeep locks the repository, so it waits for all other work.
		o.Upkeep = o.Upkeep.postponedBy(r.Stacks[stack]).postponedBy(r.Tests[stack])
	}
	return o
}

// testOf returns the status of the test of a stack, with the time of its next attempt if tests have a schedule.
//
// A test moves all data, so it is not retried soon after a failure. The same snapshot would mostly fail again.
func (s *Settings) testOf(r Record, stack string) Status {
	test := r.Tests[stack]
	saved := r.Stacks[stack]
	if s.Test == "" && test.Tried.Before(s.TestSince) { // turning tests off ends their faults
		test.Error = ""
	}
	schedule, err := skeplabel.ParseSchedule(s.Test)
	if err != nil || saved.ID == "" {
		return test
	}
	after := slices.MaxFunc([]time.Time{s.TestSince, test.Tried}, time.Time.Compare)
	test.Due = schedule.Next(after, after)
	hasNewSnapshot := saved.Error == "" && saved.Tried.After(test.Tried)
	if test.Tried.IsZero() || test.Error != "" && hasNewSnapshot {
		first := slices.MaxFunc([]time.Time{s.TestSince, saved.Tried}, time.Time.Compare)
		test.Due = slices.MinFunc([]time.Time{test.Due, first}, time.Time.Compare)
	}
	for _, other := range r.Tests { // one test runs at a time
		test = test.postponedBy(other)
	}
	return test
}

// overdue is how long after its time scheduled work counts as missed, although it has not failed.
const overdue = 3 * time.Hour

// IsLate reports whether scheduled work counts as missed.
func (s Status) IsLate(now time.Time) bool { return !s.Due.IsZero() && now.Sub(s.Due) > overdue }

// HasFailedTest reports whether the status of a test is that of a failure. Turning tests off ends the fault, but is no pass.
func (s Status) HasFailedTest() bool { return s.Error != "" || !s.FailingSince.IsZero() }

// postponedBy returns a status that is not due while some work is in progress.
func (s Status) postponedBy(work Status) Status {
	if end := work.Working.Add(HeartbeatTimeout); !s.Due.IsZero() && end.After(s.Due) {
		s.Due = end
	}
	return s
}

// upkeepOf returns the status of the upkeep, with the time of its next attempt.
func (s *Settings) upkeepOf(r Record) Status {
	status := r.Upkeep
	if r.Reading.Damage == "" {
		return s.withDue(status, status.Time.Add(upkeepPause))
	}
	// Damage lasts until a user repairs it, so quick retries would only cost traffic.
	status.Due = s.withDue(Status{}, status.Tried.Add(upkeepPause)).Due
	return status.postponedBy(status)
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
	return status.postponedBy(status)
}

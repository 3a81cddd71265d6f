package snapshot_test

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/timestamppb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/snapshot"
)

func TestOverviewOf_saysWhenAStackIsDue(t *testing.T) {
	settings := &swarmv1.Secret{Spec: &swarmv1.SecretSpec{
		Data: []byte(`{"RepositoryID": "r", "Schedule": "0 3 * * *", "Since": "2027-01-01T12:00:00Z"}`),
	}}
	services := slices.Values([]*swarmv1.Service{{
		Meta: &swarmv1.Meta{CreatedAt: timestamppb.New(time.Date(2027, 1, 5, 12, 0, 0, 0, time.UTC))},
		Spec: &swarmv1.ServiceSpec{Annotations: &swarmv1.Annotations{Labels: map[string]string{swarmv1.LabelStack: "shop"}}},
	}})
	failingSince := func(clock string) string {
		return `{"RepositoryID": "r", "Stacks": {"shop": {"Tried": "2027-01-08T03:05:00Z", "Error": "down", "FailingSince": "2027-01-08T` +
			clock + `Z"}}}`
	}
	for record, want := range map[string]string{
		``:                       "2027-01-06 03:00:00",
		failingSince("03:05:00"): "2027-01-08 03:06:00",
		failingSince("03:01:00"): "2027-01-08 03:09:00",
		failingSince("01:00:00"): "2027-01-08 03:35:00",
		`{"RepositoryID": "r", "Stacks": {"shop": {"Tried": "2027-01-08T03:01:00Z"}}}`:                  "2027-01-09 03:00:00",
		`{"RepositoryID": "r", "Stacks": {"shop": {"Tried": "2027-01-08T03:01:00Z", "Error": "full"}}}`: "2027-01-08 03:31:00",
		`{"RepositoryID": "other", "Stacks": {"shop": {"Tried": "2027-01-08T03:01:00Z"}}}`:              "2027-01-06 03:00:00",
	} {
		o := snapshot.OverviewOf(settings, &swarmv1.Resource{Payload: &anypb.Any{Value: []byte(record)}}, services)
		if got := o.Stacks["shop"].Due.UTC().Format(time.DateTime); got != want {
			t.Errorf("%s: due at %s, want %s", record, got, want)
		}
	}
}

func TestKeepFlags_refusesWhatWouldKeepNothing(t *testing.T) {
	if flags, err := snapshot.KeepFlags("within=1m2d, daily=7"); err != nil || !slices.Equal(flags, []string{"--keep-within=1m2d", "--keep-daily=7"}) {
		t.Errorf("got %v, %v", flags, err)
	}
	for _, keep := range []string{"", "7", "last=0", "within=0d", "tag=x", "daily=7 --prune", "daily=7,"} {
		if _, err := snapshot.KeepFlags(keep); err == nil {
			t.Errorf("%q is accepted", keep)
		}
	}
}

func TestOverviewOf_saysWhenATestOrTheUpkeepIsDue(t *testing.T) {
	const saved = `"Stacks": {"shop": {"ID": "1", "Tried": "2027-01-08T03:01:00Z"}}`
	services := slices.Values([]*swarmv1.Service{{
		Meta: &swarmv1.Meta{CreatedAt: timestamppb.New(time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC))},
		Spec: &swarmv1.ServiceSpec{Annotations: &swarmv1.Annotations{Labels: map[string]string{swarmv1.LabelStack: "shop"}}},
	}})
	overview := func(schedule, record string) snapshot.Overview {
		settings := `{"Schedule": "0 3 * * *", "Since": "2027-01-01T12:00:00Z", "TestSince": "2027-01-02T12:00:00Z", "Test": "` + schedule + `"}`
		return snapshot.OverviewOf(&swarmv1.Secret{Spec: &swarmv1.SecretSpec{Data: []byte(settings)}},
			&swarmv1.Resource{Payload: &anypb.Any{Value: []byte("{" + record + "}")}}, services)
	}
	for test, want := range map[string]string{
		`{}`:                                "2027-01-08 03:01:00",
		`{"Tried": "2027-01-07T05:10:00Z"}`: "2027-01-10 05:00:00",
		`{"Tried": "2027-01-07T05:10:00Z", "Error": "before the last snapshot"}`: "2027-01-08 03:01:00",
		`{"Tried": "2027-01-08T05:10:00Z", "Error": "of the last snapshot"}`:     "2027-01-10 05:00:00",
		`{"Working": "2027-01-09T00:00:00Z"}`:                                    "2027-01-09 00:01:00",
	} {
		o := overview("0 5 10 * *", saved+`, "Tests": {"shop": `+test+`}`)
		if got := o.Tests["shop"].Due.UTC().Format(time.DateTime); got != want {
			t.Errorf("%s: due at %s, want %s", test, got, want)
		}
	}
	if o := overview("0 5 10 * *", `"Stacks": {}`); len(o.Tests) > 0 {
		t.Errorf("without a snapshot: got %+v", o.Tests)
	}
	o := overview("", saved+`, "Tests": {"shop": {"Tried": "2027-01-01T05:10:00Z", "Error": "before tests were turned off"}}`)
	if test := o.Tests["shop"]; test.Error != "" || !test.Due.IsZero() {
		t.Errorf("without a schedule: got %+v", test)
	}

	o = overview("", `"Stacks": {"shop": {"Working": "2027-01-20T10:00:00Z"}}`)
	want := time.Date(2027, 1, 20, 10, 1, 0, 0, time.UTC)
	if !o.Stacks["shop"].Due.Equal(want) || !o.Upkeep.Due.Equal(want) {
		t.Errorf("during an upload of weeks, the stack is due at %s and the upkeep at %s", o.Stacks["shop"].Due, o.Upkeep.Due)
	}
}

func TestKeepsAtLeast(t *testing.T) {
	const former = "within=3d,daily=14"
	for keep, want := range map[string]bool{
		former: true, "all": true, "daily=100, within=10d,yearly=2": true,
		"daily=14": false, "within=3d,daily=9": false, "within=5h,daily=14": false,
	} {
		if got := snapshot.KeepsAtLeast(keep, former); got != want {
			t.Errorf("%s: got %v", keep, got)
		}
	}
	if snapshot.KeepsAtLeast("yearly=999", "all") {
		t.Error("a rule keeps as much as all")
	}
}

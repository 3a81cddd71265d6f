package snapshot_test

import (
	"encoding/json"
	"math"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/anypb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/snapshot"
)

func TestDivided_readsASmallRepositoryWhole_andOnePercentOfALargeOne(t *testing.T) {
	for size, want := range map[int64]int{0: 1, 200 << 20: 1, 1 << 30: 5, 1 << 40: 100, math.MaxInt64: 100} {
		if got := snapshot.Divided(size).Samples; got != want {
			t.Errorf("%d bytes: got %d samples, want %d", size, got, want)
		}
	}
}

func TestReading_givesEachSampleItsTurnBeforeTheyChange(t *testing.T) {
	r := snapshot.Divided(1 << 30)
	var read []int
	for len(read) == 0 || !r.MayDivide() {
		read = append(read, r.Next)
		r = r.Passed()
	}
	if !slices.Equal(read, []int{0, 1, 2, 3, 4}) {
		t.Errorf("got the samples %v", read)
	}
}

func TestReading_endsDamageOnlyWhenAllSamplesHavePassedInARow(t *testing.T) {
	const samples = 5
	for first := range samples {
		for passedBetween := range samples {
			r := snapshot.Reading{Samples: samples, Next: first}.Damaged("first")
			for range passedBetween {
				r = r.Passed()
			}
			r = r.Damaged("second")
			passed := map[int]bool{}
			for r.Damage != "" {
				if r.MayDivide() {
					t.Fatalf("the samples may change in %+v", r)
				}
				passed[r.Next] = true
				r = r.Passed()
			}
			if len(passed) != samples {
				t.Errorf("damage in sample %d has ended after the samples %v", first, passed)
			}
		}
	}
}

func TestOverviewOf_retriesAFailedCheckSoon_andADamagedRepositoryDaily(t *testing.T) {
	tried := time.Date(2027, 1, 1, 3, 0, 5, 0, time.UTC)
	settings, _ := json.Marshal(snapshot.Settings{Schedule: snapshot.DefaultSchedule})
	for damage, want := range map[string]time.Time{
		"":         tried.Add(snapshot.RetryPause),
		"bad pack": time.Date(2027, 1, 2, 3, 0, 0, 0, time.UTC),
	} {
		record, _ := json.Marshal(snapshot.Record{
			Stacks: map[string]snapshot.Status{}, Upkeep: snapshot.Status{Tried: tried, Error: "failed"},
			Reading: snapshot.Reading{Samples: 1, Damage: damage},
		})
		secret := &swarmv1.Secret{Spec: &swarmv1.SecretSpec{Data: settings}}
		o := snapshot.OverviewOf(secret, &swarmv1.Resource{Payload: &anypb.Any{Value: record}}, slices.Values([]*swarmv1.Service{}))
		if !o.Upkeep.Due.Equal(want) || o.Damage != damage {
			t.Errorf("with the damage %q: got %+v, want the next attempt at %s", damage, o, want)
		}
	}
}

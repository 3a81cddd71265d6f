package convert

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	api "github.com/moby/moby/api/types/swarm"
	"google.golang.org/protobuf/testing/protocmp"
	"google.golang.org/protobuf/types/known/durationpb"
	"pgregory.net/rapid"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/testing/longtest"
)

var (
	words  = rapid.StringMatching(`[a-z0-9]{1,8}`)
	labels = rapid.MapOfN(words, words, 0, 3)
)

func annotations(t *rapid.T, name string) *swarmv1.Annotations {
	return &swarmv1.Annotations{Name: name, Labels: labels.Draw(t, "labels"), Indices: []*swarmv1.IndexEntry{{Key: "k", Val: "v"}}}
}

func driver(t *rapid.T) *swarmv1.Driver {
	if !rapid.Bool().Draw(t, "driver") {
		return nil
	}
	return &swarmv1.Driver{Name: words.Draw(t, "name"), Options: labels.Draw(t, "options")}
}

// overWire encodes and decodes an object, as a client does that sends it back unchanged.
func overWire[T any](t *rapid.T, shown T) T {
	body, err := json.Marshal(shown)
	if err != nil {
		t.Fatal(err)
	}
	var back T
	if err := json.Unmarshal(body, &back); err != nil {
		t.Fatal(err)
	}
	return back
}

var sameObject = cmp.Options{protocmp.Transform(), protocmp.IgnoreEmptyMessages()}

func TestClusterSpec_roundTrips(t *testing.T) {
	longtest.Check(t, func(t *rapid.T) {
		heartbeat := rapid.Uint32Range(1, 5).Draw(t, "heartbeat")
		stored := &swarmv1.ClusterSpec{
			Annotations:      annotations(t, "default"),
			AcceptancePolicy: &swarmv1.AcceptancePolicy{Policies: []*swarmv1.AcceptancePolicy_RoleAdmissionPolicy{{Autoaccept: true}}},
			Orchestration:    &swarmv1.OrchestrationConfig{TaskHistoryRetentionLimit: rapid.Int64Range(-1, 9).Draw(t, "history")},
			Raft: &swarmv1.RaftConfig{
				SnapshotInterval: rapid.Uint64Min(1).Draw(t, "interval"), KeepOldSnapshots: rapid.Uint64().Draw(t, "old"),
				LogEntriesForSlowFollowers: rapid.Uint64Min(1).Draw(t, "slow"),
				HeartbeatTick:              heartbeat, ElectionTick: heartbeat + rapid.Uint32Range(1, 9).Draw(t, "election"),
			},
			Dispatcher: &swarmv1.DispatcherConfig{HeartbeatPeriod: durationpb.New(time.Duration(rapid.Int64Range(0, 1e10).Draw(t, "period")))},
			CaConfig: &swarmv1.CAConfig{
				NodeCertExpiry: durationpb.New(time.Duration(rapid.Int64Min(1).Draw(t, "expiry"))), ForceRotate: rapid.Uint64().Draw(t, "rotate"),
				ExternalCas: []*swarmv1.ExternalCA{{Url: words.Draw(t, "url"), Options: labels.Draw(t, "ca"), CaCert: []byte(words.Draw(t, "cert"))}},
			},
			TaskDefaults:     &swarmv1.TaskDefaults{LogDriver: driver(t)},
			EncryptionConfig: &swarmv1.EncryptionConfig{AutoLockManagers: rapid.Bool().Draw(t, "lock")},
		}
		back, err := StoredClusterSpec(overWire(t, clusterSpecOf(stored)), stored)
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(stored, back, sameObject, protocmp.IgnoreDefaultScalars()); diff != "" {
			t.Fatal(diff)
		}
	})
}

func TestNodeSpec_roundTrips(t *testing.T) {
	longtest.Check(t, func(t *rapid.T) {
		stored := &swarmv1.NodeSpec{
			Annotations: annotations(t, words.Draw(t, "name")), Membership: swarmv1.NodeSpec_ACCEPTED,
			DesiredRole:  rapid.SampledFrom([]swarmv1.NodeRole{swarmv1.NodeRole_MANAGER, swarmv1.NodeRole_WORKER}).Draw(t, "role"),
			Availability: swarmv1.NodeSpec_Availability(rapid.Int32Range(0, 2).Draw(t, "availability")),
		}
		back, err := StoredNodeSpec(overWire(t, Node(&swarmv1.Node{Spec: stored}).Spec), stored)
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(stored, back, sameObject); diff != "" {
			t.Fatal(diff)
		}
	})
}

func TestSecretAndConfigSpecs_roundTrip(t *testing.T) {
	longtest.Check(t, func(t *rapid.T) {
		named := &swarmv1.Annotations{Name: words.Draw(t, "name"), Labels: labels.Draw(t, "labels")}
		data := rapid.SliceOfN(rapid.Byte(), 1, 9).Draw(t, "data")
		config := &swarmv1.ConfigSpec{Annotations: named, Data: data, Templating: driver(t)}
		if diff := cmp.Diff(config, StoredConfigSpec(overWire(t, Config(&swarmv1.Config{Spec: config}).Spec)), sameObject); diff != "" {
			t.Fatal(diff)
		}
		secret := &swarmv1.SecretSpec{Annotations: named, Data: data, Templating: driver(t), Driver: driver(t)}
		shown := overWire(t, Secret(&swarmv1.Secret{Spec: secret}).Spec)
		if shown.Data != nil {
			t.Fatalf("the response contains the secret's data: %q", shown.Data)
		}
		shown.Data = data
		if diff := cmp.Diff(secret, StoredSecretSpec(shown), sameObject); diff != "" {
			t.Fatal(diff)
		}
	})
}

func TestClusterSpec_setsDefaults(t *testing.T) {
	spec, err := StoredClusterSpec(api.Spec{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	shown, err := json.Marshal(clusterSpecOf(spec))
	if err != nil {
		t.Fatal(err)
	}
	const want = `{"Name":"default","Labels":{},"Orchestration":{"TaskHistoryRetentionLimit":5},` +
		`"Raft":{"SnapshotInterval":10000,"KeepOldSnapshots":0,"LogEntriesForSlowFollowers":500,"ElectionTick":10,"HeartbeatTick":1},` +
		`"Dispatcher":{"HeartbeatPeriod":5000000000},"CAConfig":{"NodeCertExpiry":7776000000000000},"TaskDefaults":{},` +
		`"EncryptionConfig":{"AutoLockManagers":false}}`
	if string(shown) != want {
		t.Errorf("got  %s\nwant %s", shown, want)
	}
}

func TestClusterSpec_keepsAutomaticHeartbeatUntilSet(t *testing.T) {
	automatic, _ := StoredClusterSpec(api.Spec{}, nil)
	for _, c := range []struct {
		name string
		was  *swarmv1.ClusterSpec
		sent time.Duration
		want time.Duration
	}{
		{"no settings", nil, 0, 0},
		{"set by the founder", nil, 5 * time.Second, 5 * time.Second},
		{"returned unchanged", automatic, 5 * time.Second, 0},
		{"set later", automatic, 7 * time.Second, 7 * time.Second},
		{"changed", &swarmv1.ClusterSpec{Dispatcher: &swarmv1.DispatcherConfig{HeartbeatPeriod: durationpb.New(time.Second)}}, 5 * time.Second, 5 * time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, err := StoredClusterSpec(api.Spec{Dispatcher: api.DispatcherConfig{HeartbeatPeriod: c.sent}}, c.was)
			if err != nil || got.GetDispatcher().GetHeartbeatPeriod().AsDuration() != c.want {
				t.Errorf("got %v, %v, want %v", got.GetDispatcher(), err, c.want)
			}
		})
	}
}

package records_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"

	skepv1 "github.com/skep/skep/api/skep/v1"
	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/manager/store/storetest"
	"github.com/skep/skep/internal/swarm/manager/volumes/decide/tasksite"
	"github.com/skep/skep/internal/swarm/manager/volumes/records"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

// storeVersion1 returns a store with the one resource of a kind in testdata/version1, and that resource's payload. Those
// files have every field that release 0.4.0, commit e67d1ba1, stores.
func storeVersion1(t *testing.T, kind, id string) (*store.View, []byte) {
	t.Helper()
	payload, err := os.ReadFile(filepath.Join("testdata", "version1", kind+".json"))
	if err != nil {
		t.Fatal(err)
	}
	payload = bytes.TrimSpace(payload)
	s := storetest.New(t)
	err = s.Update(t.Context(), func(tx *store.Tx) error {
		extension := &swarmv1.Extension{Id: "extension", Annotations: &swarmv1.Annotations{Name: kind}}
		resource := &swarmv1.Resource{
			Id: "resource", Kind: kind, Annotations: &swarmv1.Annotations{Name: kind + "/" + id},
			Payload: &anypb.Any{TypeUrl: "skep/json", Value: payload},
		}
		return errors.Join(tx.Create(extension), tx.Create(resource))
	})
	if err != nil {
		t.Fatal(err)
	}
	return s.View(), payload
}

func wantSameJSON[T any](t *testing.T, read []*T, payload []byte) {
	t.Helper()
	got, err := json.Marshal(read)
	if err != nil {
		t.Fatal(err)
	}
	if want := "[" + string(payload) + "]"; string(got) != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestLeases_readsVersion1(t *testing.T) {
	view, payload := storeVersion1(t, "skep.lease", "lease")
	wantSameJSON(t, records.Leases(view), payload)
	if l := records.LeaseOf(view, "shop_data"); l == nil || !l.IsRevoked() {
		t.Fatalf("the lease is %+v, want a revoked one", l)
	}
	want := &skepv1.LeasesResponse{Witnessed: []*skepv1.Lease{{Id: "lease", PeerId: "home", Valid: false}}}
	if got := tasksite.LeasesFor(view, "witness"); !proto.Equal(got, want) {
		t.Errorf("the witness is told %v", got)
	}
}

func TestFailovers_readsVersion1(t *testing.T) {
	view, payload := storeVersion1(t, "skep.failed-over", "failover")
	wantSameJSON(t, records.Failovers(view), payload)
	f := records.Failovers(view)[0]
	r := &localvolume.Record{Name: "shop_data", Owner: "shop_db", State: localvolume.Placed, Node: f.From}
	r.GiveUp(f.At)
	if !records.HasLostWrites(view, r, r.CopyOn("home")) {
		t.Errorf("the copy on the former home is not that of %+v", f)
	}
}

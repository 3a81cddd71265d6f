package localvolume_test

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/anypb"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

func resource(volume, payload string) *swarmv1.Resource {
	return &swarmv1.Resource{
		Kind: localvolume.Kind, Annotations: &swarmv1.Annotations{Name: localvolume.ResourceName(volume)},
		Payload: &anypb.Any{Value: []byte(payload)},
	}
}

// stored has every field that release 0.2.0 stores.
const stored = `{"name":"data","state":"placed","node":{"id":"a","hostname":"n1"},"created":true,"engine":"e",` +
	`"owner":"db","copies":[{"node":{"id":"b"},"origin":"separate","service":"other","since":"2026-01-02T03:04:05Z",` +
	`"lastChange":5,"requested":true}],"candidates":["c"],"surveyed":true,` +
	`"move":{"id":"m","to":{"id":"c"},"phase":"copying","automatic":true,"replace":true,"copied":1,"size":2},` +
	`"lastMove":{"id":"l","from":{"id":"a"},"to":{"id":"d"},"at":"2026-01-02T03:04:05Z","error":"full",` +
	`"automatic":true,"retries":1,"unfit":["d"]}}`

func TestDecode_keepsAllStoredFields(t *testing.T) {
	want := strings.Replace(stored, `"engine":"e",`, "", 1) // the token takes its place
	if got := string(localvolume.Decode(resource("data", stored)).Encode()); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestDecode_leavesADamagedRecordToTheUser(t *testing.T) {
	if r := localvolume.Decode(resource("myData", "{")); r.Name != "myData" || r.State != localvolume.Ambiguous {
		t.Errorf("got %+v", r)
	}
}

func TestResourceName_tellsCasesApart(t *testing.T) {
	if a, b := localvolume.ResourceName("data"), localvolume.ResourceName("Data"); strings.EqualFold(a, b) {
		t.Errorf("the store takes %s for %s", a, b)
	}
}

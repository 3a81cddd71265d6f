package info_test

import (
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestDiskUsage_showsTheNode(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	engines[0].Handle("GET", "/system/df", clustertest.Respond(`{"LayersSize":100,"Images":[{"Id":"sha256:1","Size":100,"Containers":1}],
		"Containers":[{"Id":"a","Names":["/web"]}],
		"Volumes":[{"Name":"data","Driver":"local","UsageData":{"Size":5,"RefCount":1}},{"Name":"nfs","Driver":"netapp"}],
		"BuildCache":[{"ID":"b1"}],"BuilderSize":3}`))
	engines[1].Handle("GET", "/system/df", clustertest.Respond(`{"LayersSize":30,"Images":[{"Id":"sha256:1","Size":100,"Containers":0}],
		"Containers":[],"Volumes":null,"BuildCache":null,"BuilderSize":4,"ImageUsage":{"TotalCount":1}}`))
	c := enginetest.Cluster(t, multiengine.Config{NodeNames: true}, engines...)
	got, err := c.Reporter.DiskUsage(t.Context(), nil, apiversion.Version{Major: 1, Minor: 41})
	if err != nil {
		t.Fatal(err)
	}
	want := `{"LayersSize":130,
		"Images":[{"Id":"sha256:1","Size":100,"Containers":1,"Node":{"ID":"ID-n1","Name":"n1"}},{"Id":"sha256:1","Size":100,"Containers":0,"Node":{"ID":"ID-n2","Name":"n2"}}],
		"Containers":[{"Id":"a","Names":["/n1/web"]}],
		"Volumes":[{"Name":"n1/data","Driver":"local","UsageData":{"Size":5,"RefCount":1}},{"Name":"nfs","Driver":"netapp"}],
		"BuildCache":[{"ID":"b1","Node":{"ID":"ID-n1","Name":"n1"}}],"BuilderSize":7,"ImageUsage":{"TotalCount":1}}`
	if diff := cmp.Diff(clustertest.Decode[any](t, []byte(want)), clustertest.Decode[any](t, got)); diff != "" {
		t.Errorf("(-want +got)\n%s", diff)
	}
}

func TestDiskUsage_omitsUnresponsiveEngines(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	engines[0].Fail("GET", "/system/df", http.StatusInternalServerError, "a disk usage operation is already running")
	engines[1].Handle("GET", "/system/df", clustertest.Respond(`{"LayersSize":30,"Images":[]}`))
	c := enginetest.Cluster(t, multiengine.Config{NodeNames: true}, engines...)
	got, err := c.Reporter.DiskUsage(t.Context(), url.Values{"type": {"image"}}, apiversion.Version{Major: 1, Minor: 42})
	if err != nil || string(got) != `{"LayersSize":30,"Images":[]}` {
		t.Errorf("%s, %v", got, err)
	}
	if sent := engines[1].Requests("GET /system/df"); !slices.Equal(sent, []string{"GET /system/df?type=image"}) {
		t.Errorf("sent %q", sent)
	}
}

func TestDiskUsage_withoutEnginesIsEmpty(t *testing.T) {
	c := enginetest.Cluster(t, multiengine.Config{})
	got, err := c.Reporter.DiskUsage(t.Context(), nil, apiversion.Base)
	if err != nil {
		t.Fatal(err)
	}
	var usage struct {
		LayersSize int
		Images     []any
	}
	if err := json.Unmarshal(got, &usage); err != nil || usage.Images == nil {
		t.Errorf("%s: %v", got, err)
	}
}

package containers_test

import (
	"net/http"
	"net/url"
	"testing"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestRemove_updatesTheIndexWithoutFurtherRequests(t *testing.T) {
	e := enginetest.Start(t, enginetest.Config{Name: "n1"})
	clustertest.AddBusybox(e)
	c := enginetest.Cluster(t, multiengine.Config{}, e)
	id, err := clustertest.Create(t.Context(), c, "web", `{"Image":"busybox"}`)
	if err != nil {
		t.Fatal(err)
	}
	e.Fail(http.MethodGet, "/containers/json", http.StatusInternalServerError, "it is not needed")
	if err := c.Remove(t.Context(), id, nil); err != nil {
		t.Fatal(err)
	}
	if found, err := c.Container("web"); err == nil {
		t.Errorf("%s is still found", found.Name())
	}
}

func TestRemove_linkKeepsTheContainer(t *testing.T) {
	e := enginetest.Start(t, enginetest.Config{Name: "n1"})
	clustertest.AddBusybox(e)
	c := enginetest.Cluster(t, multiengine.Config{}, e)
	if _, err := clustertest.Create(t.Context(), c, "web", `{"Image":"busybox"}`); err != nil {
		t.Fatal(err)
	}
	e.Handle(http.MethodDelete, "/containers/{name}", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) })
	if err := c.Remove(t.Context(), "web", url.Values{"link": {"1"}}); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Container("web"); err != nil {
		t.Error(err)
	}
}

package images_test

import (
	"fmt"
	"net/http"
	"testing"

	at "github.com/skep/skep/internal/docker/imagearchive/archivetest"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/images"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestSwarm_sendsTheWholeImageIfTheTargetHasLostALayer(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	from := engines[0]
	to := engines[1]
	layer := at.Blob(app.Layer)
	from.AddImage(named(app, "app:2"))
	to.AddImage(named(forged, "app:1"))
	for _, e := range engines {
		e.Handle("GET", "/images/{id}/json", func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, `{"RootFS":{"Layers":["base"]}}`)
		})
	}
	from.Handle("GET", "/images/get", func(w http.ResponseWriter, r *http.Request) {
		files := []at.File{at.Blob(app.Config())}
		if r.FormValue(images.OmitLayersParam) != "1" {
			files = append(files, layer)
		}
		_, _ = w.Write(at.Tar(files...))
	})
	to.Handle("POST", "/images/load", func(w http.ResponseWriter, r *http.Request) {
		if files, _ := at.Read(r.Body); files[layer.Name] == "" {
			fmt.Fprint(w, `{"error":"no such file"}`)
			return
		}
		fmt.Fprintf(w, `{"stream":"Loaded image ID: %s"}`, app.ID())
	})
	c := (&clustertest.Swarm{}).Manage(t, multiengine.Config{}, engines...)
	got, err := c.Images.BringImage(t.Context(), to.Address(), "app:2", nil)
	if loads := len(to.Requests("POST /images/load")); err != nil || got.ID != app.ID() || loads != 2 {
		t.Errorf("got %v, %v after %d loads", got, err, loads)
	}
}

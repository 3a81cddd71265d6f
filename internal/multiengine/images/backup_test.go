package images_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	at "github.com/skep/skep/internal/docker/imagearchive/archivetest"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/images"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestFindUnpublished_savesOnlyAcceptedImages_andNamesTheWorkerOfOthers(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	pinned := "pulled@" + forged.ID()
	engines[0].AddImage(named(app, "app:1"))
	engines[0].AddImage(enginetest.Image{ID: at.Image{}.ID(), Tags: []string{"pulled:1"}, Digests: []string{pinned}})
	engines[1].AddImage(named(app, "claimed:1"))
	theirs := "sha256:" + strings.Repeat("7", 64)
	engines[1].AddImage(enginetest.Image{ID: theirs, Tags: []string{"theirs:1"}, Digests: []string{"theirs@" + app.ID()}})
	c := (&clustertest.Swarm{}).Manage(t, multiengine.Config{}, engines...)
	saved := images.Unpublished{ID: app.ID(), CanSave: true}
	inRegistry := images.Unpublished{IsInRegistry: true}
	for name, want := range map[string]images.Unpublished{
		"app:1": saved, app.ID()[7:19]: saved, "pulled:1": inRegistry, pinned: inRegistry, "theirs:1": inRegistry,
		"claimed:1": {Worker: "n2"}, "nowhere:1": {},
	} {
		got, ids := c.Images.FindUnpublished(t.Context(), name)
		if got != want || slices.Contains(ids, app.ID()) != (want == saved) {
			t.Errorf("%s: got %+v and %v, want %+v", name, got, ids, want)
		}
	}
}

func TestSave_takesOnlyThePinnedImageFromAWorker(t *testing.T) {
	for _, content := range []at.Image{app, forged} {
		engines := enginetest.StartMany(t, 2)
		hold(engines[0], named(forged, "app:1"), forged)
		hold(engines[1], enginetest.Image{ID: app.ID()}, content)
		c := (&clustertest.Swarm{}).Manage(t, multiengine.Config{}, engines...)
		var saved bytes.Buffer
		err := c.Images.Save(t.Context(), images.Pin{Name: "app:1", IDs: []string{app.ID()}}, &saved)
		files, _ := at.Read(&saved) // an aborted archive has no list
		if genuine := content.ID() == app.ID(); (err == nil) != genuine || isApp(files["manifest.json"]) != genuine {
			t.Errorf("%s: saved %q, %v", content.Layer, files["manifest.json"], err)
		}
	}
}

// loadsApp makes an engine hold app after each complete upload.
func loadsApp(e *enginetest.Engine) {
	e.Handle("POST", "/images/load", func(w http.ResponseWriter, r *http.Request) {
		if _, err := io.Copy(io.Discard, r.Body); err == nil {
			hold(e, enginetest.Image{ID: app.ID()}, app)
			fmt.Fprintf(w, `{"stream":"Loaded image ID: %s"}`, app.ID())
		}
	})
}

func TestRestore_putsTheImageOnTwoNodesAndGivesOnlyAFreeName(t *testing.T) {
	engines := enginetest.StartMany(t, 3)
	for _, e := range engines {
		loadsApp(e)
	}
	engines[0].AddImage(named(forged, "taken:1"))
	c := (&clustertest.Swarm{}).Manage(t, multiengine.Config{}, engines...)
	inOtherStore := at.Image{}.ID()
	pin := images.Pin{Name: "unasked:1", IDs: []string{inOtherStore}}
	errRead := errors.New("the repository is gone")
	fail := func(io.Writer) error { return errRead }
	if _, err := c.Images.Restore(t.Context(), pin, true, fail); !errors.Is(err, errRead) {
		t.Fatalf("a failed read: %v", err)
	}

	ids, err := c.Images.Restore(t.Context(), pin, false, func(io.Writer) error { return nil })
	if err != nil || !slices.Equal(ids, []string{inOtherStore, app.ID()}) {
		t.Fatalf("got %v, %v", ids, err)
	}
	if n := len(c.Images.EnginesWith(c.Images.Meaning(app.ID()))); n != 2 {
		t.Errorf("%d nodes have the image", n)
	}
	for _, name := range []string{"taken:1", "free:1"} {
		if _, err := c.Images.Restore(t.Context(), images.Pin{Name: name, IDs: ids}, true, fail); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string][]string{"unasked:1": nil, "taken:1": {forged.ID()}, "free:1": {app.ID()}} {
		if got := c.Images.Resolve(t.Context(), name).IDs; !slices.Equal(got, want) {
			t.Errorf("%s means %v, want %v", name, got, want)
		}
	}
}

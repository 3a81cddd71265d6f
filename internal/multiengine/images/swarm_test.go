package images_test

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/containerd/errdefs"

	at "github.com/skep/skep/internal/docker/imagearchive/archivetest"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/images"
	"github.com/skep/skep/internal/testing/enginetest"
)

// In the tests of this file, n1 is a manager and the other nodes are workers.

var (
	app    = at.Image{Layer: "app", Architecture: "amd64"}
	forged = at.Image{Layer: "forged", Architecture: "amd64"}
)

// hold makes an engine list an image, and save the given content for it.
func hold(e *enginetest.Engine, listed enginetest.Image, content at.Image) {
	e.AddImage(listed)
	e.Handle("GET", "/images/get", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write(at.Tar(content.Files(`["postgres:17"]`)...))
	})
}

func named(image at.Image, tag string) enginetest.Image {
	return enginetest.Image{ID: image.ID(), Tags: []string{tag}}
}

// receive returns a function that returns the manifest.json of each archive that an engine has loaded.
func receive(e *enginetest.Engine) func() string {
	var mu sync.Mutex
	var lists string
	e.Handle("POST", "/images/load", func(w http.ResponseWriter, r *http.Request) {
		files, _ := at.Read(r.Body) // an aborted archive has no list
		mu.Lock()
		defer mu.Unlock()
		lists += files["manifest.json"]
		fmt.Fprintf(w, `{"stream":"Loaded image ID: %s"}`, app.ID())
	})
	return func() string {
		mu.Lock()
		defer mu.Unlock()
		return lists
	}
}

func isApp(list string) bool { return strings.Contains(list, at.Blob(app.Config()).Name) }

func TestSwarm_copiesTheImageOfAManagerWithoutForeignTags(t *testing.T) {
	engines := enginetest.StartMany(t, 3)
	hold(engines[0], named(app, "app:1"), app)
	hold(engines[1], named(forged, "app:1"), forged)
	received := receive(engines[2])
	c := (&clustertest.Swarm{}).Manage(t, multiengine.Config{}, engines...)
	if _, err := c.Images.BringImage(t.Context(), engines[2].Address(), "app:1", nil); err != nil || !isApp(received()) || strings.Contains(received(), "RepoTags") {
		t.Errorf("n3 has loaded %s, %v", received(), err)
	}
}

func TestSwarm_copiesNoImageOnAWorkersWord(t *testing.T) {
	pinned := "app@" + app.ID()
	for name, tc := range map[string]struct {
		ref     string
		listed  enginetest.Image
		content at.Image
		reason  string
	}{
		"a name":                 {"app:1", named(forged, "app:1"), forged, "to accept it, run: skep image copy app:1"},
		"a name like an ID":      {app.ID()[7:19], named(forged, app.ID()[7:19]+":latest"), forged, "no manager has accepted"},
		"a digest that it lists": {pinned, enginetest.Image{ID: forged.ID(), Digests: []string{pinned}}, forged, "run docker pull"},
		"other content":          {app.ID(), named(app, "app:1"), forged, "does not contain " + app.ID()},
	} {
		t.Run(name, func(t *testing.T) {
			engines := enginetest.StartMany(t, 3)
			hold(engines[1], tc.listed, tc.content)
			received := receive(engines[2])
			c := (&clustertest.Swarm{}).Manage(t, multiengine.Config{}, engines...)
			_, err := c.Images.BringImage(t.Context(), engines[2].Address(), tc.ref, nil)
			if !errdefs.IsFailedPrecondition(err) || !strings.Contains(err.Error(), tc.reason) || received() != "" {
				t.Errorf("n3 has loaded %q, %v", received(), err)
			}
		})
	}
}

func TestSwarm_copiesFromAWorkerWhatAManagerHasAccepted(t *testing.T) {
	query := url.Values{"repo": {"app"}, "tag": {"1"}}
	for how, accept := range map[string]func(c *multiengine.Cluster) error{
		"commit": func(c *multiengine.Cluster) error {
			return c.Images.RecordCommit(t.Context(), c.Engines()[1], query)
		},
		"tag": func(c *multiengine.Cluster) error {
			return c.Images.TagImage(t.Context(), app.ID(), query, c.APIVersion())
		},
		"copy": func(c *multiengine.Cluster) error {
			return c.Images.CopyImage(t.Context(), "app:1", []string{"n2"}, clustertest.Discard)
		},
	} {
		t.Run(how, func(t *testing.T) {
			engines := enginetest.StartMany(t, 3)
			hold(engines[1], named(app, "app:1"), app)
			received := receive(engines[2])
			swarm := &clustertest.Swarm{}
			c := swarm.Manage(t, multiengine.Config{}, engines...)
			if err := accept(c); err != nil {
				t.Fatal(err)
			}
			other := swarm.Manage(t, multiengine.Config{}, engines...)
			if _, err := other.Images.BringImage(t.Context(), engines[2].Address(), "app:1", nil); err != nil || !isApp(received()) {
				t.Errorf("n3 has loaded %q, %v", received(), err)
			}
			if _, err := c.Images.RemoveImage(t.Context(), "app:1", nil, c.APIVersion()); err != nil || len(swarm.Records("image")) > 0 {
				t.Errorf("after rmi there are the records %s, %v", swarm.Records("image"), err)
			}
		})
	}
}

func TestSwarm_keepsAnAcceptedImageWhenAWorkerReusesItsName(t *testing.T) {
	engines := enginetest.StartMany(t, 4)
	hold(engines[2], enginetest.Image{ID: app.ID()}, app) // a copy
	received := receive(engines[3])
	c := (&clustertest.Swarm{}).Manage(t, multiengine.Config{}, engines...)
	built := c.Images.BeginBuild(c.Engines()[0])
	engines[0].AddImage(named(app, "app:1"))
	built()
	engines[0].Handle("GET", "/images/json", clustertest.Respond("[]")) // pruned, or no manager any more
	hold(engines[1], named(forged, "app:1"), forged)
	c.RefreshImages(t.Context(), c.Engines()[0])
	c.RefreshImages(t.Context(), c.Engines()[1])

	if _, err := c.Images.BringImage(t.Context(), engines[3].Address(), "app:1", nil); err != nil || !isApp(received()) {
		t.Errorf("n4 has loaded %q, %v", received(), err)
	}
	id, err := clustertest.Create(t.Context(), c, "", `{"Image":"app:1"}`)
	if err != nil || engines[2].Containers()[id].ImageID != app.ID() {
		t.Errorf("the container does not have the accepted image on n3: %v", err)
	}
	if err := c.Images.CopyImage(t.Context(), "app:1", nil, clustertest.Discard); !strings.Contains(clustertest.ErrText(err), "ambiguous") {
		t.Errorf("skep image copy: %v", err)
	}
}

func TestSwarm_listsACopyWithItsNameAfterTheOriginalIsPruned(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	engines[1].AddImage(enginetest.Image{ID: app.ID()})
	c := (&clustertest.Swarm{}).Manage(t, multiengine.Config{}, engines...)
	built := c.Images.BeginBuild(c.Engines()[0])
	engines[0].AddImage(named(app, "app:1"))
	built()
	engines[0].Handle("GET", "/images/json", clustertest.Respond("[]"))
	c.RefreshImages(t.Context(), c.Engines()[0])

	list, err := c.Images.ListImages(t.Context(), images.ListOptions{Version: c.APIVersion()})
	if err != nil || !strings.Contains(string(list), `"RepoTags":["app:1"]`) {
		t.Errorf("got the list %s, %v", list, err)
	}
}

func TestSwarm_triesAnotherSourceAfterForgedContent(t *testing.T) {
	engines := enginetest.StartMany(t, 4)
	hold(engines[1], named(app, "app:1"), forged)
	hold(engines[2], named(app, "app:1"), app)
	received := receive(engines[3])
	c := (&clustertest.Swarm{}).Manage(t, multiengine.Config{}, engines...)
	if _, err := c.Images.BringImage(t.Context(), engines[3].Address(), app.ID(), nil); err != nil || !isApp(received()) {
		t.Errorf("n4 has loaded %q, %v", received(), err)
	}
}

func TestSwarm_copiesNoImageOfAnotherPlatform(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	arm := at.Image{Layer: "app", Architecture: "arm64"}
	hold(engines[0], named(arm, "app:1"), arm)
	received := receive(engines[1])
	c := (&clustertest.Swarm{}).Manage(t, multiengine.Config{}, engines...)
	_, err := c.Images.BringImage(t.Context(), engines[1].Address(), "app:1", nil)
	for _, err := range []error{err, c.Images.CopyImage(t.Context(), "app:1", nil, clustertest.Discard)} {
		if !strings.Contains(clustertest.ErrText(err), "is for linux/arm64, not for linux/amd64") || received() != "" {
			t.Errorf("n2 has loaded %q, %v", received(), err)
		}
	}
	if _, err := c.Images.CopyTo(t.Context(), c.Engines()[1], c.Images.Meaning("app:1"), "linux/arm64"); err != nil {
		t.Errorf("with --platform: %v", err)
	}
}

func TestCopyTo_reusesOnlyACopyForTheSamePlatform(t *testing.T) {
	arm := at.Image{Layer: "app", Architecture: "arm64"}
	engines := enginetest.StartMany(t, 2)
	hold(engines[0], named(arm, "app:1"), arm)
	receive(engines[1])
	engines[1].AddImage(enginetest.Image{ID: app.ID()}) // the ID that the copy gets there
	c := (&clustertest.Swarm{}).Manage(t, multiengine.Config{}, engines...)
	to, m := c.Engines()[1], c.Images.Meaning("app:1")
	for range 2 {
		if _, err := c.Images.CopyTo(t.Context(), to, m, "linux/arm64"); err != nil {
			t.Fatal(err)
		}
	}
	if loads := engines[1].Requests("POST /images/load"); len(loads) != 1 {
		t.Errorf("n2 has received %q, want one load", loads)
	}
	if id, err := c.Images.CopyTo(t.Context(), to, m, ""); err == nil {
		t.Errorf("for its own platform, n2 got the copy for arm64: %s", id)
	}
}

func TestSwarm_aWorkersImageDecidesNothingElsewhere(t *testing.T) {
	engines := enginetest.StartMany(t, 3)
	old := "nginx@" + imageID("01d")
	engines[1].AddImage(enginetest.Image{Tags: []string{"nginx:latest"}, Digests: []string{old}})
	engines[1].AddImage(enginetest.Image{Tags: []string{"redis:latest"}})
	engines[1].AddImage(enginetest.Image{ID: app.ID(), Tags: []string{"mine:1"}})
	engines[2].AddImage(enginetest.Image{ID: app.ID()})
	engines[2].Publish(enginetest.Image{Tags: []string{"nginx:latest"}, Digests: []string{"nginx@" + imageID("e")}})
	c := (&clustertest.Swarm{}).Manage(t, multiengine.Config{}, engines...)
	_, err := c.Images.PullOn(t.Context(), c.Engines()[2], c.Images.Meaning("nginx"), "", "")
	if got := engines[2].Requests("POST /images/create"); err != nil || len(got) != 1 || strings.Contains(got[0], "01d") {
		t.Errorf("n3 received %q, %v", got, err)
	}
	if by, err := c.Images.LocalOnly(t.Context(), c.Images.Meaning("redis")); by != nil || err != nil {
		t.Errorf("containers of redis must run on %v, %v", by, err)
	}
	if _, err := c.Images.RemoveImage(t.Context(), "mine:1", nil, c.APIVersion()); err != nil || !engines[2].HasImage(app.ID()) {
		t.Errorf("rmi of the worker's name has removed the image of n3, %v", err)
	}
}

func TestSwarm_givesALoginOnlyToNodesThatNeedIt(t *testing.T) {
	engines := enginetest.StartMany(t, 5)
	c := (&clustertest.Swarm{Drained: "n4", ReadOnly: "n5"}).Manage(t, multiengine.Config{}, engines...)
	pull := func(image, login string) (nodes []string) {
		t.Helper()
		for _, e := range engines {
			e.ForgetRequests()
			e.Publish(enginetest.Image{Tags: []string{image}})
		}
		o := images.PullOptions{Query: url.Values{"fromImage": {image}}, RegistryAuth: base64.URLEncoding.EncodeToString([]byte(login))}
		if err := c.Images.PullImage(t.Context(), o, clustertest.Discard); err != nil {
			t.Fatal(err)
		}
		for _, e := range engines {
			if len(e.Requests("POST /images/create")) > 0 {
				nodes = append(nodes, e.Name())
			}
		}
		return nodes
	}
	const login = `{"username":"u","password":"p"}`
	if got := pull("public:1", `{"serveraddress":"r"}`); !slices.Equal(got, []string{"n1", "n2", "n3", "n4"}) {
		t.Errorf("a pull without a login went to %v", got)
	}
	if _, err := clustertest.Create(t.Context(), c, "", `{"Image":"private:1","Env":["constraint:node==n3"]}`); !errdefs.IsNotFound(err) {
		t.Fatal(err)
	}
	if got := pull("private:1", login); !slices.Equal(got, []string{"n1", "n3"}) {
		t.Errorf("the pull of docker run went to %v", got)
	}
	if got := pull("private:1", login); !slices.Equal(got, []string{"n1", "n2", "n3"}) {
		t.Errorf("docker pull went to %v", got)
	}
	pushers, err := c.Images.PushHolders("private:1")
	if err != nil || len(pushers) != 1 || pushers[0].Name() != "n1" {
		t.Errorf("a push goes to %v, %v", pushers, err)
	}
	if searchers, err := c.AnyEngines(); err != nil || len(searchers) != 1 || searchers[0].Name() != "n1" {
		t.Errorf("a search goes to %v, %v", searchers, err)
	}
}

func TestBringImage_choosesAmongIDs(t *testing.T) {
	arm := at.Image{Layer: "app", Architecture: "arm64"}
	engines := enginetest.StartMany(t, 4)
	hold(engines[0], named(arm, "app:1"), arm)
	hold(engines[1], enginetest.Image{ID: app.ID()}, app)
	hold(engines[3], named(forged, "app:1"), forged)
	received := receive(engines[2])
	c := (&clustertest.Swarm{}).Manage(t, multiengine.Config{}, engines...)
	got, err := c.Images.BringImage(t.Context(), engines[2].Address(), "app:1", []string{arm.ID(), app.ID()})
	if err != nil || got != (images.Brought{ID: app.ID()}) || !isApp(received()) {
		t.Errorf("for its platform, n3 got %+v, %v", got, err)
	}
	receive(engines[3])
	got, err = c.Images.BringImage(t.Context(), engines[3].Address(), "app:1", []string{arm.ID()})
	if err != nil || got != (images.Brought{ID: forged.ID(), Own: true}) {
		t.Errorf("without an image for its platform, n4 got %+v, %v", got, err)
	}
	_, err = c.Images.BringImage(t.Context(), engines[3].Address(), "app:1", []string{imageID("e")})
	if !errdefs.IsNotFound(err) || !strings.Contains(err.Error(), "app:1 with the ID "+imageID("e")) {
		t.Errorf("an image that is gone: %v", err)
	}
}

func TestBringImage_findsTheImageInTheOtherStore(t *testing.T) {
	engines, twin := enginetest.StartMany(t, 2), imageID("c")
	clustertest.UseContainerdStore(engines[1])
	engines[0].AddImage(enginetest.Image{ID: app.ID(), Tags: []string{"app:1"}, Created: 7})
	engines[1].AddImage(enginetest.Image{ID: twin, Tags: []string{"app:1"}, Created: 7, Digests: []string{"app@" + twin}})
	c := (&clustertest.Swarm{}).Manage(t, multiengine.Config{}, engines...)
	got, err := c.Images.BringImage(t.Context(), engines[1].Address(), "app:1", []string{app.ID()})
	if err != nil || got != (images.Brought{ID: twin}) || len(engines[0].Requests("GET /images/get")) > 0 {
		t.Errorf("n2 got %+v, %v", got, err)
	}
}

func TestSwarm_copyNamesTheBuildOfAWorkerThatItReplaces(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	hold(engines[0], named(app, "app:1"), app)
	c := (&clustertest.Swarm{}).Manage(t, multiengine.Config{}, engines...)
	hold(engines[1], named(forged, "app:1"), forged)
	said := ""
	err := c.Images.CopyImage(t.Context(), "app:1", nil, func(message []byte) error {
		said += string(message)
		return nil
	})
	if !strings.Contains(said, "docker tag "+forged.ID()[:19]+" app:1") {
		t.Errorf("got %s, %v", said, err)
	}
}

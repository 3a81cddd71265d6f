package create_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/containers"
	"github.com/skep/skep/internal/multiengine/create"
	"github.com/skep/skep/internal/testing/enginetest"
)

// namedByManifest makes an engine identify loaded images by another digest, as containerd's
// image store does.
func namedByManifest(e *enginetest.Engine) (id string) {
	id = "sha256:" + clustertest.ID("ab")
	e.Handle("POST", "/images/load", func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		e.AddImage(enginetest.Image{ID: id})
		fmt.Fprintf(w, `{"stream":"Loaded image ID: %s\n"}`+"\n", id)
	})
	return id
}

func imageOf(t *testing.T, e *enginetest.Engine, container string) string {
	t.Helper()
	return e.Containers()[container].ImageID
}

func TestCreate_copiesLocalImageToTheRequiredNode(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	clustertest.UseContainerdStore(engines...)
	mine := "sha256:" + clustertest.ID("feed")
	engines[0].AddImage(enginetest.Image{ID: mine, Tags: []string{"web:1"}, Digests: []string{"web@" + mine}})
	engines[1].Publish(enginetest.Image{ID: "sha256:" + clustertest.ID("bad"), Tags: []string{"web:1"}})
	there := namedByManifest(engines[1])
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	for _, image := range []string{"web:1", mine} {
		first, err := clustertest.Create(t.Context(), c, "", fmt.Sprintf(`{"Image":%q}`, image))
		if err != nil || clustertest.NodeOf(t, c, first) != "n1" {
			t.Fatalf("%s: %v, on %s", image, err, clustertest.NodeOf(t, c, first))
		}
		moved, err := clustertest.Create(t.Context(), c, "", fmt.Sprintf(`{"Image":%q,"Env":["constraint:node==n2"]}`, image))
		if err != nil || imageOf(t, engines[1], moved) != there {
			t.Errorf("%s on n2: %v, %s", image, err, imageOf(t, engines[1], moved))
		}
	}
	if loads, pulls := engines[1].Requests("POST /images/load"), engines[1].Requests("POST /images/create"); len(loads) != 1 || len(pulls) != 0 {
		t.Errorf("%d loads, %d pulls", len(loads), len(pulls))
	}
	if engines[1].HasImage("web:1") {
		t.Error("the copy is tagged with the name, which may later refer to another image")
	}
}

func TestCreate_showsCopiedImageByItsName(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	built := "sha256:" + clustertest.ID("feed")
	engines[0].AddImage(enginetest.Image{ID: built, Tags: []string{"shop-web:latest"}})
	engines[1].AddImage(enginetest.Image{ID: built})
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	shown := func(id string) (inList, inInspect string) {
		list, err := c.Containers.List(t.Context(), containers.ListOptions{All: true, Filters: apifilter.New("id=" + id)})
		if err != nil {
			t.Fatal(err)
		}
		var entries bytes.Buffer
		if err := list.Write(&entries); err != nil {
			t.Fatal(err)
		}
		inspected, err := c.Containers.Inspect(t.Context(), id, nil, apiversion.Version{})
		if err != nil {
			t.Fatal(err)
		}
		var listed []struct{ Image string }
		var one struct{ Config struct{ Image string } }
		if err := errors.Join(json.Unmarshal(entries.Bytes(), &listed), json.Unmarshal(inspected, &one)); err != nil || len(listed) != 1 {
			t.Fatalf("%v: %s", err, &entries)
		}
		return listed[0].Image, one.Config.Image
	}
	id, err := clustertest.Create(t.Context(), c, "", `{"Image":"shop-web","Env":["constraint:node==n2"]}`)
	if err != nil {
		t.Fatal(err)
	}
	if list, inspect := shown(id); list != "shop-web" || inspect != "shop-web" {
		t.Errorf("the list shows %q, inspect %q", list, inspect)
	}
	given, err := clustertest.Create(t.Context(), c, "", fmt.Sprintf(`{"Image":%q,"Env":["constraint:node==n1"]}`, built))
	if err != nil {
		t.Fatal(err)
	}
	if list, inspect := shown(given); list != built || inspect != built {
		t.Errorf("created by ID, the list shows %q, inspect %q", list, inspect)
	}
}

func TestCreate_doesNotPullLocalImageOfUnreachableNode(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	engines[0].AddImage(enginetest.Image{Tags: []string{"web:1"}})
	engines[1].Publish(enginetest.Image{ID: "sha256:" + clustertest.ID("bad"), Tags: []string{"web:1"}})
	c := enginetest.Cluster(t, clustertest.Fast(), engines...)
	engines[0].Fail("GET", "/_ping", 500, "down")
	enginetest.WaitUnhealthy(t, c, 1)
	_, err := clustertest.Create(t.Context(), c, "", `{"Image":"web:1"}`)
	if !errdefs.IsUnavailable(err) || !strings.Contains(err.Error(), "image web:1 is only on node n1, which does not answer") {
		t.Errorf("error %v", err)
	}
}

func TestCreate_pullsTheVersionThatOtherNodesHave(t *testing.T) {
	for name, tc := range map[string]struct{ registry, pulled string }{
		"the registry has it under the name":       {"1", "web@sha256:" + clustertest.ID("1")},
		"the registry has another under the name":  {"2", "web@sha256:" + clustertest.ID("1")},
		"the registry has nothing under this name": {"", "web@sha256:" + clustertest.ID("1")},
	} {
		t.Run(name, func(t *testing.T) {
			engines := enginetest.StartMany(t, 2)
			engines[0].AddImage(enginetest.Image{Tags: []string{"web:1"}, Digests: []string{"web@sha256:" + clustertest.ID("1")}})
			engines[1].Handle("GET", "/distribution/{name:.*}/json", func(w http.ResponseWriter, _ *http.Request) {
				if tc.registry == "" {
					http.Error(w, `{"message":"manifest unknown"}`, http.StatusNotFound)
					return
				}
				_ = json.NewEncoder(w).Encode(map[string]any{"Descriptor": map[string]string{"digest": "sha256:" + clustertest.ID(tc.registry)}})
			})
			var pulled []string
			engines[1].Handle("POST", "/images/create", func(w http.ResponseWriter, r *http.Request) {
				pulled = append(pulled, r.URL.Query().Get("fromImage"))
				image := enginetest.Image{ID: "sha256:" + clustertest.ID("feed"), Digests: []string{"web@sha256:" + clustertest.ID("1")}}
				if !strings.Contains(pulled[0], "@") {
					image.Tags = []string{"web:1"}
				}
				engines[1].AddImage(image)
				fmt.Fprintln(w, `{"status":"Pulled"}`)
			})
			c := enginetest.Cluster(t, multiengine.Config{}, engines...)
			if _, err := clustertest.Create(t.Context(), c, "", `{"Image":"web:1","Env":["constraint:node==n2"]}`); err != nil {
				t.Fatal(err)
			}
			if !slices.Equal(pulled, []string{tc.pulled}) || !engines[1].HasImage("web:1") {
				t.Errorf("pulled %q, %+v", pulled, engines[1].Images())
			}
		})
	}
}

// In image stores that identify images by their manifest, only the engine knows which images
// were pulled.
func TestCreate_pulledImageDoesNotRestrictPlacement(t *testing.T) {
	id := "sha256:" + clustertest.ID("feed")
	image := enginetest.Image{ID: id, Tags: []string{"reg.example:5000/web:1"}, Digests: []string{"reg.example:5000/web@" + id}}
	for name, tc := range map[string]struct {
		api     string
		prepare func(*enginetest.Engine)
		node    string
	}{
		"by the image's identity": {"1.53", func(e *enginetest.Engine) {
			e.Handle("GET", "/images/{name:.*}/json", func(w http.ResponseWriter, r *http.Request) {
				if strings.HasPrefix(r.RequestURI, "/v") {
					t.Errorf("requested %s, whose API version may be too old", r.RequestURI)
				}
				fmt.Fprint(w, `{"Identity":{"Pull":[{"Repository":"reg.example/web"}]}}`) // without the port
			})
		}, "n2"},
		"not if it was built": {"1.53", func(e *enginetest.Engine) {
			e.Handle("GET", "/images/{name:.*}/json", func(w http.ResponseWriter, _ *http.Request) {
				fmt.Fprint(w, `{"Identity":{"Build":[{"Ref":"x"}]}}`)
			})
		}, "n1"},
	} {
		t.Run(name, func(t *testing.T) {
			engines := []*enginetest.Engine{
				enginetest.Start(t, enginetest.Config{Name: "n1", API: tc.api}),
				enginetest.Start(t, enginetest.Config{Name: "n2", API: tc.api}),
			}
			clustertest.UseContainerdStore(engines...)
			clustertest.AddContainers(engines[0], 3)
			engines[0].AddImage(image)
			tc.prepare(engines[0])
			engines[1].Publish(image)
			c := enginetest.Cluster(t, clustertest.Strategy(t, "spread"), engines...)
			made, err := clustertest.Create(t.Context(), c, "", `{"Image":"reg.example:5000/web:1"}`)
			if err != nil || clustertest.NodeOf(t, c, made) != tc.node {
				t.Errorf("%v, on %s", err, clustertest.NodeOf(t, c, made))
			}
		})
	}
}

func TestCreate_runsTheMeantImageOnANodeWithAnother(t *testing.T) {
	old, current := "sha256:"+clustertest.ID("1"), "sha256:"+clustertest.ID("2")
	pinned := "web@sha256:" + clustertest.ID("d")
	for how, digests := range map[string][]string{"POST /images/load": nil, "POST /images/create": {pinned}} {
		t.Run(how, func(t *testing.T) {
			engines := enginetest.StartMany(t, 2)
			engines[0].AddImage(enginetest.Image{ID: current, Tags: []string{"web:latest"}, Digests: digests, Created: 2})
			engines[1].AddImage(enginetest.Image{ID: old, Tags: []string{"web:latest"}, Created: 1})
			engines[1].Publish(enginetest.Image{ID: current, Digests: digests})
			engines[1].Say("/info", map[string]any{"Architecture": "amd64"}) // as Podman spells it
			c := enginetest.Cluster(t, multiengine.Config{}, engines...)
			for range 2 {
				id, err := clustertest.Create(t.Context(), c, "", `{"Image":"web","Env":["constraint:node==n2"]}`)
				if err != nil || imageOf(t, engines[1], id) != current {
					t.Fatalf("created with %s, %v", imageOf(t, engines[1], id), err)
				}
			}
			if kept, _ := engines[1].Image("web"); kept.ID != old || len(engines[1].Requests(how)) != 1 {
				t.Errorf("n2 has %s as web, after %q", kept.ID, engines[1].Requests("POST /images"))
			}
			descendants := containers.ListOptions{All: true, Filters: apifilter.New("ancestor=web")}
			list, err := c.Containers.List(t.Context(), descendants)
			var entries bytes.Buffer
			if err != nil || list.Write(&entries) != nil || strings.Count(entries.String(), `"Image":"web"`) != 2 {
				t.Errorf("listed as %s, %v", &entries, err)
			}
		})
	}
}

// After "no such image", clients pull the name and run what they get.
func TestCreate_doesNotMakeClientsPullOverABuiltImage(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	engines[0].AddImage(enginetest.Image{Tags: []string{"web:1"}})
	engines[1].Fail("POST", "/images/load", 500, "disk is full")
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	_, err := clustertest.Create(t.Context(), c, "", `{"Image":"web:1","Env":["constraint:node==n2"]}`)
	if errdefs.IsNotFound(err) || !strings.Contains(clustertest.ErrText(err), "disk is full") {
		t.Errorf("error %v", err)
	}
}

func TestCreate_usesTheOwnImageOfAnotherPlatformWithAWarning(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	engines[0].AddImage(enginetest.Image{Tags: []string{"web:1"}, Created: 2})
	engines[1].AddImage(enginetest.Image{ID: "sha256:" + clustertest.ID("a"), Tags: []string{"web:1"}, Created: 1})
	engines[1].Say("/info", map[string]any{"Architecture": "aarch64"})
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	body := []byte(`{"Image":"web:1","Env":["constraint:node==n2"]}`)
	answer, err := c.Creator.Create(t.Context(), create.Options{Body: body})
	if err != nil || !strings.Contains(string(answer), "the node's own image") {
		t.Errorf("%s, %v", answer, err)
	}
}

package create_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/create"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestCreate_missingImage(t *testing.T) {
	pulled := func(e *enginetest.Engine) int { return len(e.Requests("POST /images/create")) }
	for _, tc := range []struct {
		name    string
		image   string
		prepare func(n1, n2 *enginetest.Engine)
		node    string // on which the container is created; "" for none
		err     string
		pulls   int // on n1
	}{
		{"is pulled there", "web:1", func(n1, _ *enginetest.Engine) {
			n1.Publish(enginetest.Image{Tags: []string{"web:1"}})
		}, "n1", "", 1},
		{"is taken where it is if it cannot be pulled", "web:1", func(_, n2 *enginetest.Engine) {
			n2.AddImage(enginetest.Image{Tags: []string{"web:1"}, Digests: []string{"web@sha256:" + clustertest.ID("1")}})
		}, "n2", "", 1},
		{"is taken where it is, without a pull, if it was never in a registry", "web:1", func(_, n2 *enginetest.Engine) {
			n2.AddImage(enginetest.Image{Tags: []string{"web:1"}})
		}, "n2", "", 0},
		{"is taken where it is, without a pull, if it is asked for by its ID", "sha256:" + clustertest.ID("feed"), func(_, n2 *enginetest.Engine) {
			n2.AddImage(enginetest.Image{ID: "sha256:" + clustertest.ID("feed"), Tags: []string{"web:1"}, Digests: []string{"web@sha256:" + clustertest.ID("1")}})
		}, "n2", "", 0},
		{"is taken where it is, without a pull, if it is asked for by a part of its ID", "feed0000", func(_, n2 *enginetest.Engine) {
			n2.AddImage(enginetest.Image{ID: "sha256:" + clustertest.ID("feed"), Tags: []string{"web:1"}, Digests: []string{"web@sha256:" + clustertest.ID("1")}})
		}, "n2", "", 0},
		{"is told with the reason why it cannot be pulled", "web:1", func(n1, _ *enginetest.Engine) {
			n1.Handle("POST", "/images/create", func(w http.ResponseWriter, _ *http.Request) {
				fmt.Fprint(w, `{"status":"Pulling"}`+"\n"+`{"errorDetail":{"message":"denied"},"error":"denied"}`)
			})
		}, "", "No such image: web:1 (and pulling it has failed: denied)", 1},
		{"is told when the pull breaks off", "web:1", func(n1, _ *enginetest.Engine) {
			n1.Handle("POST", "/images/create", func(w http.ResponseWriter, _ *http.Request) {
				fmt.Fprint(w, `{"status":"Pulling"}`+"\n"+`{"sta`)
			})
		}, "", "No such image: web:1 (and pulling it has failed: decode progress: unexpected EOF)", 1},
		{"is told when there is no registry", "web:1", func(n1, _ *enginetest.Engine) {
			n1.Fail("POST", "/images/create", 500, "no route to registry")
		}, "", "No such image: web:1 (and pulling it has failed: no route to registry)", 1},
	} {
		t.Run(tc.name, func(t *testing.T) {
			engines := enginetest.StartMany(t, 2)
			// Makes n1 the preferred engine.
			engines[1].AddContainer(enginetest.Container{Name: "busy"})
			tc.prepare(engines[0], engines[1])
			c := enginetest.Cluster(t, multiengine.Config{}, engines...)
			_, err := clustertest.Create(t.Context(), c, "web", fmt.Sprintf(`{"Image":%q}`, tc.image))
			if clustertest.ErrText(err) != tc.err || tc.err != "" && !errdefs.IsNotFound(err) {
				t.Fatalf("error %v", err)
			}
			if tc.err == "" && clustertest.NodeOf(t, c, "web") != tc.node {
				t.Errorf("on %s", clustertest.NodeOf(t, c, "web"))
			}
			if n := pulled(engines[0]); n != tc.pulls || pulled(engines[1]) != 0 {
				t.Errorf("%d pulls on n1, %d on n2", n, pulled(engines[1]))
			}
		})
	}
}

func TestCreate_pullsWithCredentialsAndPlatform(t *testing.T) {
	e := enginetest.Start(t, enginetest.Config{})
	e.Publish(enginetest.Image{Tags: []string{"reg.example/web:1"}})
	c := enginetest.Cluster(t, multiengine.Config{}, e)
	var asked string
	e.Handle("POST", "/images/create", func(w http.ResponseWriter, r *http.Request) {
		asked = r.URL.RawQuery + " " + r.Header.Get("X-Registry-Auth")
		fmt.Fprint(w, `{"error":"no"}`)
	})
	_, err := c.Creator.Create(t.Context(), create.Options{
		Query: url.Values{"platform": {"linux/arm64"}}, Body: []byte(`{"Image":"reg.example/web:1"}`), RegistryAuth: "secret",
	})
	if !errdefs.IsNotFound(err) || asked != "fromImage=reg.example%2Fweb%3A1&platform=linux%2Farm64 secret" {
		t.Errorf("asked %s, %v", asked, err)
	}
}

func TestCreate_choosesEngineWithTheOSOfTheImage(t *testing.T) {
	linux := enginetest.Start(t, enginetest.Config{Name: "n1", IP: "10.0.0.1"})
	windows := enginetest.Start(t, enginetest.Config{Name: "n2", IP: "10.0.0.2", OSType: "windows"})
	clustertest.AddBusybox(linux, windows)
	windows.AddContainer(enginetest.Container{Name: "busy"})
	c := enginetest.Cluster(t, multiengine.Config{}, linux, windows)
	linux.Fail("POST", "/containers/create", 400, `image operating system "windows" cannot be used on this platform: x`)
	if _, err := clustertest.Create(t.Context(), c, "web", `{"Image":"busybox"}`); err != nil || clustertest.NodeOf(t, c, "web") != "n2" {
		t.Errorf("error %v", err)
	}
}

func TestCreate_pullIsCanceledIfTheClientHangsUp(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	engines[1].AddImage(enginetest.Image{Tags: []string{"web:1"}, Digests: []string{"web@sha256:" + clustertest.ID("1")}})
	engines[1].AddContainer(enginetest.Container{Name: "busy"})
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	ctx, hangUp := context.WithCancel(t.Context())
	engines[0].Handle("POST", "/images/create", func(w http.ResponseWriter, r *http.Request) {
		hangUp()
		<-r.Context().Done()
	})
	if _, err := clustertest.Create(ctx, c, "web", `{"Image":"web:1"}`); !errors.Is(err, context.Canceled) {
		t.Errorf("error %v", err)
	}
	if n := len(engines[1].Containers()); n != 1 {
		t.Errorf("%d containers were created after the client had hung up", n)
	}
}

// Scripts match this error text of a pull of an unknown image.
func TestCreate_doesNotPullAnUnknownID(t *testing.T) {
	c := enginetest.Cluster(t, multiengine.Config{}, enginetest.Start(t, enginetest.Config{}))
	_, err := clustertest.Create(t.Context(), c, "", `{"Image":"`+clustertest.ID("ab")+`"}`)
	if !errdefs.IsNotFound(err) || !strings.Contains(err.Error(), "cannot specify 64-byte hexadecimal strings") {
		t.Errorf("%v", err)
	}
}

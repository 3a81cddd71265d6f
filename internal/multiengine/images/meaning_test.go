package images_test

import (
	"crypto/sha256"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/images"
	"github.com/skep/skep/internal/testing/enginetest"
)

// release returns an image app:latest; a higher number is a newer one.
func release(n int) enginetest.Image {
	return enginetest.Image{ID: imageID(strings.Repeat("a", n)), Tags: []string{"app:latest"}, Created: int64(1000 + n)}
}

// threeReleases returns three engines with releases 1 to 3 as app.
func threeReleases(t *testing.T) []*enginetest.Engine {
	engines := enginetest.StartMany(t, 3)
	for i, e := range engines {
		e.AddImage(release(i + 1))
	}
	return engines
}

func threeManagers() *clustertest.Swarm { return &clustertest.Swarm{Managers: []string{"n2", "n3"}} }

func tag(t *testing.T, c *multiengine.Cluster, image, name string) {
	t.Helper()
	if err := c.Images.TagImage(t.Context(), image, url.Values{"repo": {name}}, c.APIVersion()); err != nil {
		t.Fatal(err)
	}
}

// wantMeaning checks that all commands take app for the image with this ID.
func wantMeaning(t *testing.T, c *multiengine.Cluster, id string) {
	t.Helper()
	if r := c.Images.Resolve(t.Context(), "app"); r.Doubt != nil || !slices.Equal(r.IDs, []string{id}) {
		t.Fatalf("app is %v, %v, want %s", r.IDs, r.Doubt, id)
	}
	inspect, _, inspectErr := c.Images.ImageHolders("app")
	save, _, saveErr := c.Images.HoldersOfAll([]string{"app"})
	push, pushErr := c.Images.PushHolders("app:latest")
	if inspectErr != nil || saveErr != nil || pushErr != nil {
		t.Fatal(inspectErr, saveErr, pushErr)
	}
	for _, e := range slices.Concat(inspect, save, push) {
		if got := e.Images().ByRef("app:latest").ID; got != id {
			t.Errorf("%s answers for app with %s", e.Name(), got)
		}
	}
	list, err := c.Images.ListImages(t.Context(), images.ListOptions{Version: c.APIVersion()})
	if err != nil {
		t.Fatal(err)
	}
	for _, listed := range clustertest.Decode[[]struct {
		ID       string
		RepoTags []string
	}](t, list) {
		if slices.Contains(listed.RepoTags, "app:latest") != (listed.ID == id) {
			t.Errorf("%s is listed as %v", listed.ID, listed.RepoTags)
		}
	}
}

func TestMeaning_isTheImageThatWasNamedLast(t *testing.T) {
	for name, swarm := range map[string]*clustertest.Swarm{"standalone": nil, "three managers": threeManagers()} {
		t.Run(name, func(t *testing.T) {
			engines := threeReleases(t)
			var c *multiengine.Cluster
			if swarm == nil {
				c = enginetest.Cluster(t, multiengine.Config{}, engines...)
			} else {
				c = swarm.Manage(t, multiengine.Config{}, engines...)
			}
			check := func(n int) {
				t.Helper()
				wantMeaning(t, c, release(n).ID)
				if swarm != nil { // another manager, or this one after a restart
					wantMeaning(t, swarm.Manage(t, managerOn("other"), engines...), release(n).ID)
				}
			}
			wantDoubt(t, c)
			tag(t, c, release(1).ID, "app")
			check(1)
			tag(t, c, "app", "other")
			if engines[1].HasImage("other") || !engines[0].HasImage("other") {
				t.Error("docker tag app other has tagged another image")
			}
			engines[1].AddImage(release(4)) // on the engine's own socket
			check(4)
			built := c.Images.BeginBuild(c.ByAddress()[engines[0].Address()])
			engines[0].AddImage(release(2))
			built()
			check(2)
		})
	}
}

func TestMeaning_followsABuildThatChangesNothingOnItsEngine(t *testing.T) {
	engines := threeReleases(t)
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	tag(t, c, release(3).ID, "app")
	engines[0].Emit("image", "tag", release(1).ID, map[string]string{"name": "app:latest"})
	enginetest.Eventually(t, "app is release 1", func() bool {
		r := c.Images.Resolve(t.Context(), "app")
		return r.IDs[0] == release(1).ID
	})
}

func TestMeaning_isNotAnOlderImageWhileItsEngineIsDown(t *testing.T) {
	engines, swarm := threeReleases(t), threeManagers()
	c := swarm.Manage(t, clustertest.Fast(), engines...)
	tag(t, c, release(1).ID, "app")
	engines[0].Down()
	restarted := swarm.Start(t, clustertest.Fast(), engines...)
	for _, c := range []*multiengine.Cluster{c, restarted} {
		enginetest.Eventually(t, "two engines answer", func() bool { return len(c.Answering()) == 2 })
		_, _, inspectErr := c.Images.ImageHolders("app")
		_, pushErr := c.Images.PushHolders("app:latest")
		_, createErr := clustertest.Create(t.Context(), c, "", `{"Image":"app"}`)
		for _, err := range []error{inspectErr, pushErr, createErr} {
			if !errdefs.IsUnavailable(err) || !strings.Contains(err.Error(), "only on node n1") {
				t.Errorf("error %v", err)
			}
		}
	}
}

func TestMeaning_ignoresWhatAWorkerReportsAsLoaded(t *testing.T) {
	engines, swarm := threeReleases(t), &clustertest.Swarm{Managers: []string{"n2"}}
	engines[2].Handle("POST", "/images/load", clustertest.Respond(`{"stream":"Loaded image: app:latest\n"}`))
	c := swarm.Manage(t, multiengine.Config{}, engines...)
	tag(t, c, release(2).ID, "app")
	if err := clustertest.Load(t, c, strings.NewReader(`{"Images":[{"Tags":["other:1"]}]}`)); err != nil {
		t.Fatal(err)
	}
	wantMeaning(t, c, release(2).ID)
}

func TestResolve_callsAnImageLocalOnlyIfThatIsKnown(t *testing.T) {
	id, digest := release(1).ID, imageID("d")
	for name, tc := range map[string]struct {
		digest        string // that the engine lists
		built, pushed bool
		want          images.Resolved
	}{
		"without a digest":           {want: images.Resolved{Local: true}},
		"with a digest":              {digest: digest, want: images.Resolved{Digest: digest}},
		"containerd, origin unknown": {digest: id},
		"containerd, built":          {digest: id, built: true, want: images.Resolved{Local: true}},
		"containerd, pushed":         {digest: id, built: true, pushed: true, want: images.Resolved{Digest: id}},
	} {
		t.Run(name, func(t *testing.T) {
			engines := enginetest.StartMany(t, 1)
			if tc.digest == id {
				clustertest.UseContainerdStore(engines...)
			}
			c := (&clustertest.Swarm{}).Manage(t, multiengine.Config{}, engines...)
			image := release(1)
			if tc.digest != "" {
				image.Digests = []string{"app@" + tc.digest}
			}
			if tc.built {
				defer c.Images.BeginBuild(c.Engines()[0])() // its connection is still open
			}
			engines[0].AddImage(image)
			r := c.Images.Resolve(t.Context(), "app")
			if tc.pushed {
				engines[0].Emit("image", "push", "app:latest", map[string]string{"name": "app"})
				enginetest.Eventually(t, "the push is seen", func() bool {
					r = c.Images.Resolve(t.Context(), "app")
					return !r.Local
				})
			}
			if r.Local != tc.want.Local || r.Digest != tc.want.Digest {
				t.Errorf("%+v", r)
			}
		})
	}
}

func TestMeaning_readsARecordWithoutATime(t *testing.T) {
	engines, swarm := enginetest.StartMany(t, 3), &clustertest.Swarm{}
	engines[1].AddImage(release(1))
	engines[2].AddImage(release(2))
	key := fmt.Sprintf("%x", sha256.Sum256([]byte("app:latest")))
	old := fmt.Appendf(nil, `{"Name":"app:latest","Images":[{"ID":%q,"Size":0}]}`, release(1).ID)
	if err := swarm.UpdateRecord(t.Context(), "image", key, func([]byte) ([]byte, error) { return old, nil }); err != nil {
		t.Fatal(err)
	}
	wantMeaning(t, swarm.Manage(t, multiengine.Config{}, engines...), release(1).ID)
}

// containerd's store lists no digest for an image if its pull has skipped layers.
func TestResolve_doesNotCallAnImageLocalBecauseContainerdListsNoDigest(t *testing.T) {
	engines := enginetest.StartMany(t, 1)
	engines[0].AddImage(release(1))
	engines[0].Say("/info", map[string]any{
		"ID": "n1", "Name": "n1", "NCPU": 1, "MemTotal": 1 << 30, "OSType": "linux",
		"DriverStatus": [][]string{{"driver-type", "io.containerd.snapshotter.v1"}},
	})
	c := (&clustertest.Swarm{}).Manage(t, multiengine.Config{}, engines...)
	if r := c.Images.Resolve(t.Context(), "app"); r.Local {
		t.Errorf("%+v", r)
	}
}

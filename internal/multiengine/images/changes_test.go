package images_test

import (
	"crypto/sha256"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/create"
	"github.com/skep/skep/internal/multiengine/reschedulestore"
	"github.com/skep/skep/internal/testing/enginetest"
)

func TestBeginBuild_imagesAreKnownWhileItRunsAndWhenItEnds(t *testing.T) {
	engine := enginetest.Start(t, enginetest.Config{Quiet: true}) // as BuildKit, which sends no events for some images
	c := enginetest.Cluster(t, multiengine.Config{}, engine)
	build := func(name string) { engine.AddImage(enginetest.Image{Tags: []string{name}}) }
	known := func(name string) bool { return len(c.Images.EnginesWith(c.Images.Meaning(name))) == 1 }
	done := c.Images.BeginBuild(c.Engines()[0])
	build("first:1")
	if c.Images.Sync(t.Context()); !known("first:1") {
		t.Error("an image is missing during the build")
	}
	build("last:1")
	if done(); !known("last:1") {
		t.Error("an image is missing after the build")
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func managerOn(node string) multiengine.Config {
	return multiengine.Config{OwnNode: func() string { return node }}
}

// settle lets the managers in a bubble notice all that has happened.
func settle() { time.Sleep(5 * time.Minute) }

// wantDoubt checks that each command says that app is ambiguous.
func wantDoubt(t *testing.T, c *multiengine.Cluster) {
	t.Helper()
	doubt := c.Images.Resolve(t.Context(), "app").Doubt
	_, _, save := c.Images.HoldersOfAll([]string{"app"})
	_, push := c.Images.PushHolders("app:latest")
	created, err := c.Creator.Create(t.Context(), create.Options{Body: []byte(`{"Image":"app"}`)})
	must(t, err)
	for command, answer := range map[string]any{
		"service": doubt, "save": save, "push": push, "run": string(created),
		"tag":   c.Images.TagImage(t.Context(), "app", url.Values{"repo": {"other"}}, c.APIVersion()),
		"copy":  c.Images.CopyImage(t.Context(), "app", nil, clustertest.Discard),
		"build": c.Images.PrepareBuilder(t.Context(), c.Engines()[0]),
	} {
		if !strings.Contains(fmt.Sprint(answer), "is ambiguous") {
			t.Errorf("%s answers %v", command, answer)
		}
	}
}

func wantRecord(t *testing.T, swarm *clustertest.Swarm, id string) {
	t.Helper()
	if all := fmt.Sprintf("%s", swarm.Records("image")); !strings.Contains(all, `"Images":[{"ID":"`+id) {
		t.Errorf("the records are %s, want one of %s", all, id)
	}
}

func TestRun_recordsOwnSocketsInTheirOrderWhateverTheDates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engines, swarm := enginetest.StartMany(t, 3), threeManagers()
		var managers []*multiengine.Cluster
		for _, e := range engines {
			managers = append(managers, swarm.Manage(t, managerOn(e.Name()), engines...))
		}
		for i := range 6 {
			engines[i%3].AddImage(release(9 - i))
			settle()
			wantRecord(t, swarm, release(9-i).ID)
			for _, c := range managers {
				wantMeaning(t, c, release(9-i).ID)
			}
		}
	})
}

func TestRun_afterAnEngineWasCutOff(t *testing.T) {
	for name, tc := range map[string]struct {
		built, taggedElsewhere bool
		want                   int // 0 for a doubt
	}{
		"its build counts":              {true, false, 2},
		"a tag elsewhere counts":        {false, true, 1},
		"the order of both is in doubt": {true, true, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				engines, swarm := threeReleases(t), threeManagers()
				c := swarm.Manage(t, multiengine.Config{}, engines...)
				tag(t, c, release(3).ID, "app")
				engines[2].Down()
				settle()
				if tc.built {
					engines[2].AddImage(release(2)) // an earlier image of the name
				}
				if tc.taggedElsewhere {
					tag(t, c, release(1).ID, "app")
				}
				engines[2].Up()
				settle()
				if tc.want == 0 {
					wantDoubt(t, c)
					return
				}
				wantRecord(t, swarm, release(tc.want).ID)
				wantMeaning(t, c, release(tc.want).ID)
			})
		})
	}
}

func TestTagImage_withoutALeaderTakesEffectOrFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engines, swarm := threeReleases(t), &clustertest.Swarm{}
		engines[0].AddImage(enginetest.Image{ID: release(4).ID})
		c := swarm.Manage(t, multiengine.Config{}, engines...)
		tag(t, c, release(1).ID, "app")
		swarm.SetLeaderless(true)
		err := c.Images.TagImage(t.Context(), release(2).ID, url.Values{"repo": {"app"}}, c.APIVersion())
		if !strings.Contains(clustertest.ErrText(err), "is not recorded") {
			t.Errorf("for a worker's image, got %v", err)
		}
		tag(t, c, release(4).ID, "app")
		wantMeaning(t, c, release(4).ID)
		settle()
		swarm.SetLeaderless(false)
		settle()
		wantRecord(t, swarm, release(4).ID)
	})
}

func TestMeaning_isInDoubtWhenItsImageIsGone(t *testing.T) {
	engines := threeReleases(t)
	c := threeManagers().Manage(t, multiengine.Config{}, engines[:2]...)
	tag(t, c, release(2).ID, "app")
	engines[1].Handle("GET", "/images/json", clustertest.Respond("[]"))
	wantDoubt(t, c)
}

func TestConfirm_takesNoOldListForANewChange(t *testing.T) {
	e, swarm := enginetest.Start(t, enginetest.Config{Quiet: true}), &clustertest.Swarm{}
	e.AddImage(release(1))
	own, other := swarm.Manage(t, managerOn("n1"), e), swarm.Manage(t, managerOn("n2"), e)
	done := own.Images.BeginBuild(own.Engines()[0])
	e.AddImage(release(2))
	done()
	wantRecord(t, swarm, release(2).ID)
	if got := other.Images.Confirm(t.Context(), "app").Pin().IDs; got[0] != release(2).ID {
		t.Errorf("app is %v on the other manager", got)
	}
}

func TestMeaning_readsARecordOfCommit3e63c643(t *testing.T) {
	const format = `{"Name":"app:latest","Images":[{"ID":%[1]q,"Size":4000000}],"At":"2026-12-01T10:00:00.5+01:00",` +
		`"Seen":{"n1":%[1]q,"n2":%[2]q},"Stale":[%[2]q,%[3]q]}`
	engines, swarm := threeReleases(t), threeManagers()
	key := fmt.Sprintf("%x", sha256.Sum256([]byte("app:latest")))
	must(t, swarm.UpdateRecord(t.Context(), "image", key, func([]byte) ([]byte, error) {
		return fmt.Appendf(nil, format, release(1).ID, release(2).ID, release(3).ID), nil
	}))
	c := swarm.Manage(t, multiengine.Config{}, engines...)
	wantMeaning(t, c, release(1).ID)
	engines[1].AddImage(release(4))
	wantMeaning(t, c, release(4).ID)
	wantRecord(t, swarm, release(4).ID)
}

func TestMeaning_outlastsARestartWithoutASwarm(t *testing.T) {
	engines, file := threeReleases(t), filepath.Join(t.TempDir(), "state.db")
	for _, run := range []string{"first", "second"} {
		t.Run(run, func(t *testing.T) {
			store, err := reschedulestore.Open(file)
			must(t, err)
			t.Cleanup(func() { must(t, store.Close()) })
			c := enginetest.Cluster(t, multiengine.Config{ImageRecords: store}, engines...)
			if run == "first" {
				tag(t, c, release(1).ID, "app")
			}
			wantMeaning(t, c, release(1).ID)
		})
	}
}

// The manager adds n3 to the record of app, and waits for n1 to say where its image is from. Meanwhile, n2 builds app.
func TestRun_losesNoBuildWhileItCompletesARecord(t *testing.T) {
	const format = `{"Name":"app:latest","Images":[{"ID":%[1]q}],"Pulled":true,"Observed":true,"Seen":{"n1":%[1]q,"n2":""}}`
	synctest.Test(t, func(t *testing.T) {
		engines, swarm := []*enginetest.Engine{}, threeManagers()
		for _, name := range []string{"n1", "n2", "n3"} {
			engines = append(engines, enginetest.Start(t, enginetest.Config{Name: name, API: "1.53"}))
		}
		clustertest.UseContainerdStore(engines[0])
		engines[0].AddImage(release(1))
		c := swarm.Manage(t, multiengine.Config{}, engines...)
		settle()
		engines[0].Delay("GET", "/images/{id}/json", 2*time.Second)
		key := fmt.Sprintf("%x", sha256.Sum256([]byte("app:latest")))
		must(t, swarm.UpdateRecord(t.Context(), "image", key, func([]byte) ([]byte, error) {
			return fmt.Appendf(nil, format, release(1).ID), nil
		}))
		engines[2].AddImage(release(1))
		time.Sleep(time.Second)
		engines[1].AddImage(release(2))
		settle()
		wantMeaning(t, c, release(2).ID)
	})
}

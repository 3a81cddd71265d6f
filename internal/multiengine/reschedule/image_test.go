package reschedule_test

import (
	"testing"
	"testing/synctest"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/testing/enginetest"
)

// moveAfterANewRelease runs db on n2, gives its image's name to a new image everywhere, and lets n2 fail.
func moveAfterANewRelease(s swarmTest, start func() *multiengine.Cluster) {
	pinned := "busybox@sha256:" + clustertest.ID("d")
	had := enginetest.Image{ID: "sha256:" + clustertest.ID("1"), Digests: []string{pinned}}
	s.n3.Publish(had)
	had.Tags = []string{"busybox:latest"}
	s.n1.AddImage(had)
	s.n2.AddImage(had)
	s.runDB(start())
	for _, e := range s.engines {
		e.AddImage(enginetest.Image{ID: "sha256:" + clustertest.ID("2"), Tags: had.Tags})
	}
	settle()
	s.n2.Down()
	settle()
	if db := clustertest.Named(s.n3, "db"); db == nil || db.ImageID != had.ID {
		s.Errorf("the replacement is %+v", db)
	}
}

func TestSwarm_movesAContainerWithTheImageThatItHad(t *testing.T) {
	inSwarm(t, func(s swarmTest) {
		moveAfterANewRelease(s, func() *multiengine.Cluster { return s.manager(nil) })
	})
}

func TestReschedule_keepsTheImageThatAContainerHad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engines := enginetest.StartMany(t, 3)
		moveAfterANewRelease(swarmTest{t, nil, engines, engines[0], engines[1], engines[2]}, func() *multiengine.Cluster {
			return enginetest.Cluster(t, multiengine.Config{}, engines...)
		})
	})
}

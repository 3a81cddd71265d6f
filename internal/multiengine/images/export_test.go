package images_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/containerd/errdefs"

	at "github.com/skep/skep/internal/docker/imagearchive/archivetest"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/testing/enginetest"
)

// imageSwarm is a swarm in which the last node has an image that is larger than the buffers of a connection.
type imageSwarm struct {
	*multiengine.Cluster
	image     at.Image
	holder    *enginetest.Engine
	receivers []*enginetest.Engine // they list the image after a complete load
}

func newImageSwarm(t *testing.T, receivers int, listedSize int64) *imageSwarm {
	t.Helper()
	engines := enginetest.StartMany(t, receivers+1)
	s := &imageSwarm{holder: engines[receivers], receivers: engines[:receivers]}
	s.image = at.Image{Layer: strings.Repeat(rand.Text(), 500_000), Architecture: "amd64"}
	id := s.image.ID()
	hold(s.holder, enginetest.Image{ID: id, Size: listedSize}, s.image)
	for _, e := range s.receivers {
		e.Handle("POST", "/images/load", func(w http.ResponseWriter, r *http.Request) {
			if files, err := at.Read(r.Body); err == nil && files["manifest.json"] != "" {
				fmt.Fprintf(w, `{"stream":"Loaded image ID: %s"}`, e.AddImage(enginetest.Image{ID: id}))
			}
		})
	}
	s.Cluster = (&clustertest.Swarm{}).Manage(t, multiengine.Config{}, engines...)
	return s
}

func (s *imageSwarm) bring(ctx context.Context, to *enginetest.Engine) error {
	_, err := s.Images.BringImage(ctx, to.Address(), "app:1", []string{s.image.ID()})
	return err
}

// bringToAll asks for the image for some nodes at once.
func (s *imageSwarm) bringToAll(t *testing.T, to ...*enginetest.Engine) {
	var together sync.WaitGroup
	for _, e := range to {
		together.Go(func() {
			if err := s.bring(t.Context(), e); err != nil {
				t.Errorf("to %s: %v", e.Name(), err)
			}
		})
	}
	together.Wait()
}

// checkSaves checks how often all nodes together have sent the image.
func (s *imageSwarm) checkSaves(t *testing.T, want int) {
	t.Helper()
	got := len(s.holder.Requests("GET /images/get"))
	for _, e := range s.receivers {
		got += len(e.Requests("GET /images/get"))
	}
	if got != want {
		t.Errorf("the image was saved %d times, want %d", got, want)
	}
}

func TestBringImage_savesOnceForManyNodesAndForLateOnes(t *testing.T) {
	s := newImageSwarm(t, 6, 0)
	s.bringToAll(t, s.receivers[:5]...)
	s.bringToAll(t, s.receivers[5])
	s.checkSaves(t, 1)
}

func TestBringImage_isNotHeldUpByOtherReceivers(t *testing.T) {
	s := newImageSwarm(t, 5, 0)
	stalled, failing, dead := s.receivers[0], s.receivers[1], s.receivers[2]
	loading, ended := make(chan struct{}), make(chan struct{})
	stalled.Handle("POST", "/images/load", func(http.ResponseWriter, *http.Request) {
		close(loading)
		<-ended
	})
	failing.Fail("POST", "/images/load", http.StatusInternalServerError, "disk is full")
	dead.HangUp("POST", "/images/load")

	ctx, cancel := context.WithCancel(t.Context())
	var first sync.WaitGroup
	defer first.Wait()
	defer close(ended)
	defer cancel()
	first.Go(func() { _ = s.bring(ctx, stalled) }) // it is canceled
	<-loading
	for _, e := range []*enginetest.Engine{failing, dead} {
		if err := s.bring(t.Context(), e); err == nil {
			t.Errorf("no error for %s", e.Name())
		}
	}
	s.bringToAll(t, s.receivers[3:]...)
	s.checkSaves(t, 1)
}

func TestBringImage_keepsNoForgedArchive(t *testing.T) {
	s := newImageSwarm(t, 2, 0)
	hold(s.holder, enginetest.Image{ID: s.image.ID()}, forged)
	for _, e := range s.receivers {
		if err := s.bring(t.Context(), e); !errdefs.IsFailedPrecondition(err) || len(e.Images()) > 0 {
			t.Errorf("%s has loaded %v, %v", e.Name(), e.Images(), err)
		}
	}
	hold(s.holder, enginetest.Image{ID: s.image.ID()}, s.image)
	s.bringToAll(t, s.receivers...)
	s.checkSaves(t, 3)
}

func TestBringImage_worksWithoutDiskSpaceOnTheManager(t *testing.T) {
	t.Run("too large", func(t *testing.T) {
		s := newImageSwarm(t, 1, 1<<60)
		s.bringToAll(t, s.receivers...)
		s.checkSaves(t, 1)
	})
	t.Run("no directory", func(t *testing.T) {
		s := newImageSwarm(t, 1, 0)
		t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
		s.bringToAll(t, s.receivers...)
		s.checkSaves(t, 1)
	})
}

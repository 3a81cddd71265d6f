package builds_test

import (
	"errors"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/builds"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/testing/enginetest"
)

// sessionOn returns the node of a session, which it ends.
func sessionOn(t *testing.T, c *multiengine.Cluster, session, client string) string {
	t.Helper()
	e, leave, err := c.Builds.SessionEngine(t.Context(), session, client)
	if err != nil {
		t.Fatal(err)
	}
	leave()
	return e.Name()
}

func uploadOf(build string) url.Values { return url.Values{"buildid": {"upload-request:" + build}} }

func TestSession_isWhereItsBuildIs(t *testing.T) {
	c := sorted(t, multiengine.Config{}, enginetest.StartMany(t, 3)...)
	defer mustPlace(t, c, `session=s&buildid=b&buildargs={"constraint:node":"=n3"}`).Release()
	if on := sessionOn(t, c, "s", ""); on != "n3" {
		t.Errorf("the session is on %s", on)
	}
	e, leave, err := c.Builds.UploadEngine(t.Context(), uploadOf("b"))
	if err != nil || e.Name() != "n3" {
		t.Fatalf("the upload goes to %v, %v", e, err)
	}
	leave()
	second := mustPlace(t, c, `session=s&buildargs={"constraint:node":"=~n1"}`)
	defer second.Release()
	if second.Engine.Name() != "n3" {
		t.Errorf("a second build that prefers n1 is on %s", second.Engine.Name())
	}
	_, err = c.Builds.PlaceBuildKit(t.Context(), parsed(t, `session=s&buildargs={"constraint:node":"=n1"}`))
	if !strings.HasPrefix(clustertest.ErrText(err), "the session of this build is on node n3, so the build must run there: ") {
		t.Errorf("a build that must be elsewhere: %v", err)
	}
}

func TestSession_leavesAnEngineThatIsGone(t *testing.T) {
	engines := enginetest.StartMany(t, 2)
	c := sorted(t, clustertest.Fast(), engines...)
	mustPlace(t, c, `session=s&buildid=b&buildargs={"constraint:node":"=n1"}`).Release()
	engines[0].Down()
	enginetest.WaitUnhealthy(t, c, 1)
	place := mustPlace(t, c, "session=s&buildid=b")
	defer place.Release()
	if on := sessionOn(t, c, "s", ""); place.Engine.Name() != "n2" || on != "n2" {
		t.Errorf("the build is on %s, its session on %s", place.Engine.Name(), on)
	}
}

func TestSession_withoutABuildEndsItsWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := sorted(t, multiengine.Config{}, enginetest.StartMany(t, 2)...)
		if on := sessionOn(t, c, "s", ""); on != "n1" {
			t.Errorf("the session is on %s, want the default engine for builds", on)
		}
		place := mustPlace(t, c, "session=s")
		defer place.Release()
		if place.Engine.Name() != "n1" {
			t.Errorf("a late build does not follow its session, but is on %s", place.Engine.Name())
		}
		if _, _, err := c.Builds.UploadEngine(t.Context(), uploadOf("b")); !errdefs.IsNotFound(err) {
			t.Errorf("an upload without a build: %v", err)
		}
	})
}

func TestSession_learnsWhyItsBuildWasRejected(t *testing.T) {
	c := sorted(t, multiengine.Config{}, enginetest.StartMany(t, 1)...)
	var waiting sync.WaitGroup
	defer waiting.Wait()
	waiting.Go(func() {
		_, _, err := c.Builds.SessionEngine(t.Context(), "s", "")
		var refused *builds.RefusedError
		if !errors.As(err, &refused) || !strings.Contains(err.Error(), "node is not n9") {
			t.Errorf("the session gets %v", err)
			return
		}
		refused.SessionClosed()
		refused.SessionClosed() // a client may have two sessions
	})
	if _, err := c.Builds.PlaceBuildKit(t.Context(), parsed(t, `session=s&buildargs={"constraint:node":"=n9"}`)); err == nil {
		t.Error("the build was placed")
	}
}

func TestSession_needsAnID(t *testing.T) {
	c := sorted(t, multiengine.Config{})
	_, _, sessionErr := c.Builds.SessionEngine(t.Context(), "", "")
	_, _, uploadErr := c.Builds.UploadEngine(t.Context(), uploadOf(""))
	if !errdefs.IsInvalidArgument(sessionErr) || !errdefs.IsInvalidArgument(uploadErr) {
		t.Errorf("session: %v, upload: %v", sessionErr, uploadErr)
	}
}

func TestSession_manyAtATime(t *testing.T) {
	c := sorted(t, multiengine.Config{}, enginetest.StartMany(t, 1)...)
	_, done, err := c.Builds.BuildControl("client") // so that sessions don't wait for builds
	if err != nil {
		t.Fatal(err)
	}
	defer done()
	var leave func()
	for i := range 4096 {
		if _, leave, err = c.Builds.SessionEngine(t.Context(), strconv.Itoa(i), "client"); err != nil {
			t.Fatal(err)
		}
	}
	_, _, sessionErr := c.Builds.SessionEngine(t.Context(), "more", "client")
	_, _, uploadErr := c.Builds.UploadEngine(t.Context(), uploadOf("more"))
	_, buildErr := c.Builds.PlaceBuildKit(t.Context(), parsed(t, "session=4095&buildid=more"))
	for _, err := range []error{sessionErr, uploadErr, buildErr} {
		if !errdefs.IsUnavailable(err) || !strings.Contains(err.Error(), "too many concurrent builds") {
			t.Errorf("one more than there may be: %v", err)
		}
	}
	leave()
	mustPlace(t, c, "buildid=more").Release()
}

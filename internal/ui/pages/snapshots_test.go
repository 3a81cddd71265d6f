package pages

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/model/snapshot"
	"github.com/skep/skep/internal/ui/model"
)

// fakeRepository answers the requests for the list of the stack shop, or of all stacks, and counts them.
type fakeRepository struct {
	requests int
	answer   func(context.Context) (snapshot.Event, error)
}

func (r *fakeRepository) PostSnapshots(ctx context.Context, path string, body any, _ func(snapshot.Event)) (snapshot.Event, error) {
	r.requests++
	request, _ := body.(snapshot.ListRequest)
	if path != snapshot.ListPath || request.Stacks != nil && !slices.Equal(request.Stacks, []string{"shop"}) {
		return snapshot.Event{}, errors.New("unexpected request")
	}
	return r.answer(ctx)
}

func withSnapshots() *model.View {
	v, _ := protectedShop()
	v.SupportsSnapshots = true
	v.Snapshots = snapshot.Overview{Repository: "sftp:<img>", Schedule: "0 3 * * *", Keep: "daily=14", Test: "@weekly"}
	return v
}

func TestSnapshots_showTheSettingsAndWhatIsWrong(t *testing.T) {
	v := withSnapshots()
	v.Snapshots.Damage = "pack 1 is broken"
	v.Snapshots.Stacks = map[string]snapshot.Status{"shop": {
		Time: time.Now(), ID: "4f2a", Error: "n2 is down", Gaps: []snapshot.Gap{{Name: "/srv", Reason: "it is shared", Remedy: "Skip it."}},
	}}
	v.Snapshots.Tests = map[string]snapshot.Status{"shop": {Error: "db has crashed"}}
	_, s := protectedShop()
	h := withStatus(t, v, s, nil)
	w := get(t, h, "/snapshots")
	wantInPage(t, w, http.StatusOK, "sftp:<img>", "0 3 * * *", "daily=14", "@weekly", "4f2a", "pack 1 is broken", "tested 1h ago")
	if strings.Contains(w.Body.String(), "<img") {
		t.Error("the page has a name as HTML")
	}
	for _, path := range []string{"/snapshots", "/stacks/shop"} {
		wantInPage(t, get(t, h, path), http.StatusOK, "n2 is down", "lacks /srv: it is shared. Skip it.", "db has crashed")
	}
}

func TestSnapshots_haveAPageOnlyIfTheManagersTakeThem(t *testing.T) {
	v, _ := protectedShop()
	h := New(newFakeFeed(v), Options{})
	wantNotInPage(t, get(t, h, "/"), "/snapshots")
	wantInPage(t, get(t, h, "/snapshots"), http.StatusNotFound, "takes no snapshots")
	v.SupportsSnapshots = true
	wantInPage(t, get(t, h, "/snapshots"), http.StatusOK, `href="/snapshots"`, "not set up", ">shop<")
}

func TestSnapshots_areListedOnlyWhenAUserOpensTheirPage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		repository := &fakeRepository{answer: func(context.Context) (snapshot.Event, error) {
			return snapshot.Event{Swarm: "own", Snapshots: []snapshot.Summary{
				{ID: "older", Swarm: "other"}, {ID: "newer", Swarm: "own", Size: 2 << 20, Incomplete: true},
			}}, nil
		}}
		v := withSnapshots()
		h := New(newFakeFeed(v), Options{Snapshots: repository})
		wantInPage(t, get(t, h, "/snapshots"), http.StatusOK, `href="/snapshots/shop"`)
		wantInPage(t, get(t, h, "/stacks/shop"), http.StatusOK, `href="/snapshots/shop"`)
		s := open(t, h, "/live?page=/snapshots/shop")
		defer s.stop()
		s.next()

		w := get(t, h, "/snapshots/shop")
		wantInPage(t, w, http.StatusOK, "2MiB", "incomplete", "another swarm, other")
		wantNotInPage(t, w, "data-live", "swarm, own")
		if page := w.Body.String(); strings.Index(page, "newer<") > strings.Index(page, "older<") {
			t.Error("the newest snapshot is not the first")
		}

		v.User = &access.User{Role: access.Viewer}
		wantNotInPage(t, get(t, h, "/snapshots"), "/snapshots/shop")
		wantInPage(t, get(t, h, "/snapshots/shop"), http.StatusForbidden, "deployer")
		if repository.requests != 1 {
			t.Errorf("the repository was read %d times", repository.requests)
		}
	})
}

func TestSnapshots_listGivesUpOnASilentRepository(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		repository := &fakeRepository{answer: func(ctx context.Context) (snapshot.Event, error) {
			<-ctx.Done()
			return snapshot.Event{}, ctx.Err()
		}}
		w := get(t, New(newFakeFeed(withSnapshots()), Options{Snapshots: repository}), "/snapshots/shop")
		wantInPage(t, w, http.StatusOK, "not answered within 30s")
		wantNotInPage(t, w, "There are none")
	})
}

func TestSnapshots_leadToThoseOfRemovedStacks(t *testing.T) {
	repository := &fakeRepository{answer: func(context.Context) (snapshot.Event, error) {
		return snapshot.Event{Snapshots: []snapshot.Summary{{ID: "4f2a", Stack: "gone"}}}, nil
	}}
	h := New(newFakeFeed(withSnapshots()), Options{Snapshots: repository})
	wantInPage(t, get(t, h, "/snapshots"), http.StatusOK, `href="/repository"`)
	wantInPage(t, get(t, h, "/repository"), http.StatusOK, "Snapshots of all stacks", "4f2a", ">gone<")
}

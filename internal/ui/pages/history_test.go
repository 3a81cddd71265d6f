package pages

import (
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/model/history"
	"github.com/skep/skep/internal/ui/deployments"
	"github.com/skep/skep/internal/ui/model"
)

// withHistory returns a swarm whose stack shop has four deploys.
func withHistory(t *testing.T) (*model.View, *deployments.Runner, *emptySwarm) {
	runner, swarm := newDeployer(t)
	swarm.answers = map[string]string{
		history.Path("shop"): `{"Deploys":[
			{"Number":4,"User":"<img>","Outcome":"ok","Restores":2,"Changes":[{"Service":"<img>","Action":"update","Image":"web:2"}]},
			{"Number":3,"Outcome":"failed"}, {"Number":2,"Outcome":"ok"}, {"Number":1,"Outcome":"ok"}]}`,
		history.Path("shop") + "/1": `{"Number":1,"Services":[{"Spec":{"Name":"shop_web",
			"Labels":{"com.docker.stack.namespace":"shop"},"TaskTemplate":{"ContainerSpec":{"Image":"web:1"}}}}]}`,
	}
	v := stackView(1)
	v.Skep = true
	return v, runner, swarm
}

func postRollback(h http.Handler, path, digest string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(http.MethodPost, path, strings.NewReader("apply="+digest))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

func TestHistory_offersTheEarlierGoodDeploys(t *testing.T) {
	v, runner, swarm := withHistory(t)
	h := New(newFakeFeed(v), Options{Deployments: runner})
	w := get(t, h, "/stacks/shop")
	wantInPage(t, w, http.StatusOK, "back to deploy 2", "update <img> (web:2)", "failed")
	if strings.Contains(w.Body.String(), "<img") {
		t.Error("the page has a name as HTML")
	}
	offers := regexp.MustCompile(`rollback/\d`).FindAllString(w.Body.String(), -1)
	if got, want := strings.Join(offers, " "), "rollback/1 rollback/2 rollback/1"; got != want {
		t.Errorf("the page offers %q, want %q", got, want)
	}
	for range 20 {
		get(t, h, "/stacks/shop")
	}
	swarm.mu.Lock()
	defer swarm.mu.Unlock()
	if swarm.reads > 10 {
		t.Errorf("21 pages have read the history %d times", swarm.reads)
	}
}

func TestHistory_isOptional(t *testing.T) {
	for name, c := range map[string]struct {
		isSkep       bool
		answer, want string
	}{
		"Docker":       {answer: "{}"},
		"no deploys":   {true, "{}", "No deploy is recorded"},
		"wrong answer": {true, "<", "The history cannot be read"},
	} {
		v, runner, swarm := withHistory(t)
		v.Skep, swarm.answers[history.Path("shop")] = c.isSkep, c.answer
		w := get(t, New(newFakeFeed(v), Options{Deployments: runner}), "/stacks/shop")
		wantInPage(t, w, http.StatusOK, "shop_s0", c.want)
		if page := w.Body.String(); strings.Contains(page, "History") != (c.want != "") || strings.Contains(page, "/rollback") {
			t.Errorf("%s:\n%s", name, page)
		}
	}
}

func TestRollback_appliesOnlyThePlanThatWasShown(t *testing.T) {
	v, runner, _ := withHistory(t)
	h := New(newFakeFeed(v), Options{Deployments: runner})
	const path = "/stacks/shop/rollback/1"
	w := get(t, h, path)
	wantInPage(t, w, http.StatusOK, "create  service shop_web", "data does not go back, and no migration is undone")
	digest := regexp.MustCompile(`name="apply" value="(\w+)"`).FindStringSubmatch(w.Body.String())[1]
	wantInPage(t, get(t, h, path+"?apply="+digest), http.StatusOK, "Apply this plan")
	wantInPage(t, postRollback(h, path, "other"), http.StatusConflict, "This is the plan now")
	wantInPage(t, postRollback(h, "/stacks/shop/rollback/3", digest), http.StatusUnprocessableEntity, "has not succeeded")
	wantInPage(t, postRollback(h, "/stacks/shop/rollback/0", digest), http.StatusNotFound, "no such deploy")
	if len(runner.List()) > 0 {
		t.Fatalf("deployed %v", runner.List())
	}
	if w = postRollback(h, path, digest); w.Code != http.StatusSeeOther {
		t.Fatalf("%d: %s", w.Code, w.Body)
	}
	for changed := runner.Changed(); runner.List()[0].Running(); changed = runner.Changed() {
		<-changed
	}
	wantInPage(t, get(t, h, w.Header().Get("Location")), http.StatusOK, "Rollback of shop to deploy 1", "service shop_web: the disk is full")
}

func TestRollback_isOnlyForDeployers(t *testing.T) {
	for name, c := range map[string]struct {
		user           *access.User
		readOnly, want bool
	}{
		"admin": {want: true}, "read-only": {readOnly: true}, "viewer": {user: &access.User{Role: access.Viewer}},
		"deployer": {user: &access.User{Role: access.Deployer, Stacks: []string{"shop"}}, want: true},
	} {
		v, runner, _ := withHistory(t)
		v.User = c.user
		h := New(newFakeFeed(v), Options{Deployments: runner, ReadOnly: c.readOnly})
		page := get(t, h, "/stacks/shop")
		wantInPage(t, page, http.StatusOK, "back to deploy 2")
		for what, got := range map[string]bool{
			"link":   strings.Contains(page.Body.String(), "/rollback/"),
			"plan":   get(t, h, "/stacks/shop/rollback/1").Code != http.StatusForbidden,
			"button": postRollback(h, "/stacks/shop/rollback/1", "x").Code != http.StatusForbidden,
		} {
			if got != c.want {
				t.Errorf("%s gets the %s: %t", name, what, got)
			}
		}
	}
}

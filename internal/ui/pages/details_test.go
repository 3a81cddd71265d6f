package pages

import (
	"html"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/swarm/model/history"
)

func wantNotInPage(t *testing.T, w *httptest.ResponseRecorder, texts ...string) {
	t.Helper()
	page := html.UnescapeString(w.Body.String())
	for _, text := range texts {
		if strings.Contains(page, text) {
			t.Fatalf("the page has %q:\n%s", text, page)
		}
	}
}

func TestService_thatRunsAllItsTasksLooksWell(t *testing.T) {
	w := get(t, New(newFakeFeed(shop(time.Now())), Options{}), "/services/shop_db")
	wantInPage(t, w, http.StatusOK, `class="part" width="100"`, "Failures <b>0</b>", "There may have been more")
}

func TestOverview_hasNoMedian(t *testing.T) {
	w := get(t, New(newFakeFeed(shop(time.Now())), Options{}), "/")
	wantInPage(t, w, http.StatusOK, "to 15 tasks on a node.")
}

func TestPorts_doNotBreak(t *testing.T) {
	h := New(newFakeFeed(shop(time.Now())), Options{})
	wantInPage(t, get(t, h, "/services/shop_web"), http.StatusOK, `<ul class="ports"><li>80->8080/tcp`)
	wantInPage(t, get(t, h, static("style.css")), http.StatusOK, ".ports li { white-space: nowrap; }")
}

func TestHistory_callsUID0Root(t *testing.T) {
	v, runner, swarm := withHistory(t)
	swarm.answers[history.Path("shop")] = `{"Deploys":[{"Number":2,"User":"uid 0"},{"Number":1,"User":"uid 1000"}]}`
	w := get(t, New(newFakeFeed(v), Options{Deployments: runner}), "/stacks/shop")
	wantInPage(t, w, http.StatusOK, ">root<", ">uid 1000<")
}

package pages

import (
	"net/http"
	"testing"
	"time"

	"github.com/skep/skep/internal/ui/model"
)

func TestPages_showAStoppedServiceAsNoProblem(t *testing.T) {
	v := stackView(2)
	for _, s := range v.Services {
		s.Stopped = true
		s.Running = 0
		s.Desired = 0
		s.Update = &model.Update{State: "paused", Message: "a task has failed"}
		s.Tasks = []*model.Task{{State: "failed", Desired: "shutdown", Since: time.Now()}}
	}
	h := New(newFakeFeed(v), Options{})
	for _, path := range []string{"/", "/stacks", "/stacks/shop", "/services", "/services/shop_s0"} {
		wantInPage(t, get(t, h, path), http.StatusOK, `<span class="state done">stopped</span>`)
	}
	wantInPage(t, get(t, h, "/"), http.StatusOK, "No problems found")
	wantInPage(t, get(t, h, "/services/shop_s0"), http.StatusOK, `aria-labelledby="why" hidden`, "skep start")

	v.Services[1] = stackView(2).Services[1]
	wantInPage(t, get(t, h, "/stacks"), http.StatusOK, `<span class="state ok">running, 1 stopped</span>`)
}

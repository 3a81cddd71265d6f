package build_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/skep/skep/internal/testing/enginetest"
)

// BuildKit emits no event for some images, and a client's next request may arrive before
// the events of others.
func TestBuildKit_refreshesImagesAfterABuild(t *testing.T) {
	engine := enginetest.Start(t, enginetest.Config{Quiet: true})
	withConnections(t, engine)
	d := open(t, engine)
	d.wantUpgraded(<-d.upgrade("/grpc", ""), engine.Name()+" ")
	engine.AddImage(enginetest.Image{Tags: []string{"built:1"}})
	if status, body := d.Call("GET", "/images/built:1/json", nil); status != http.StatusOK {
		t.Errorf("%d %s", status, body)
	}
}

func TestUnheard_refreshesImagesWhileABuildRuns(t *testing.T) {
	engine := enginetest.Start(t, enginetest.Config{Quiet: true})
	d := open(t, engine)
	if status, body := d.Call("POST", "/build/unheard?node=x", nil); status != http.StatusNotFound || !strings.Contains(body, "no engine has the ID x") {
		t.Errorf("%d %s", status, body)
	}
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, d.URL+"/build/unheard?node="+"ID-n1", http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	engine.AddImage(enginetest.Image{Tags: []string{"built:1"}})
	if status, body := d.Call("GET", "/images/json", nil); status != http.StatusOK || !strings.Contains(body, "built:1") {
		t.Errorf("%d %s", status, body)
	}
}

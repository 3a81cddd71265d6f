package docker_test

import (
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/testing/enginetest"
)

// replaced returns an engine whose containers still use the network town, which the swarm has
// removed, and a task in a new network of the same name.
func replacedNetwork(t *testing.T) (f *fake, stopped *atomic.Bool, given *swarmv1.Task) {
	f = newFake(t, "app:1")
	old := f.AddNetwork(enginetest.Network{Name: "town", Labels: map[string]string{"skep.network": "old"}})
	stopped = new(atomic.Bool)
	f.Handle("DELETE", "/networks/{id}", func(w http.ResponseWriter, r *http.Request) {
		if !stopped.Load() {
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusForbidden)
			_, _ = io.WriteString(w, `{"message":"error while removing network: network town id `+old+` has active endpoints"}`)
			return
		}
		f.Answer(w, r)
	})
	given = task("t1", &swarmv1.ContainerSpec{Image: "app:1"})
	given.Networks = []*swarmv1.NetworkAttachment{{Network: &swarmv1.Network{Id: "new", Spec: &swarmv1.NetworkSpec{
		Annotations: &swarmv1.Annotations{Name: "town"}, DriverConfig: &swarmv1.Driver{Name: "bridge"},
	}}}}
	return f, stopped, given
}

func TestPrepare_waitsForContainersOfARemovedNetworkWithTheSameName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engine, stopped, given := replacedNetwork(t)
		e := run(t, engine)
		go func() {
			time.Sleep(5 * time.Minute) // a long grace period
			stopped.Store(true)
		}()
		began := time.Now()
		if err := e.Prepare(t.Context(), given, nil); err != nil {
			t.Fatal(err)
		}
		if late := time.Since(began) - 5*time.Minute; late < 0 || late > 2*time.Second {
			t.Errorf("the container was created %s after the old ones ended, want at most 2s", late)
		}
		for _, n := range engine.Networks() {
			if n.Name == "town" && n.Labels["skep.network"] != "new" {
				t.Errorf("network: %+v", n)
			}
		}
	})
}

func TestPrepare_namesAUsersContainerOnARemovedNetwork(t *testing.T) {
	engine, _, given := replacedNetwork(t)
	engine.Handle("GET", "/containers/json", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, `[{"Id":"c1","Names":["/mine"],"Labels":{},"State":"running"}]`)
	})
	err := run(t, engine).Prepare(t.Context(), given, nil)
	if want := "the container mine still uses the removed network town: stop it first"; !errdefs.IsConflict(err) || err.Error() != want {
		t.Errorf("Prepare = %v, want %s", err, want)
	}
}

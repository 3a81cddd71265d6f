package docker_test

import (
	"errors"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/agent/executor"
	"github.com/skep/skep/internal/testing/enginetest"
)

// taskIn returns a task in bridge networks of the swarm.
func taskIn(id string, networks ...string) *swarmv1.Task {
	given := task(id, &swarmv1.ContainerSpec{Image: "app@" + digest})
	for _, name := range networks {
		spec := &swarmv1.NetworkSpec{
			Annotations: &swarmv1.Annotations{Name: name}, DriverConfig: &swarmv1.Driver{Name: "bridge"},
		}
		attachment := &swarmv1.NetworkAttachment{Network: &swarmv1.Network{Id: name, Spec: spec}}
		given.Networks = append(given.Networks, attachment)
	}
	return given
}

func (f *fake) pruneNetworks() {
	f.Engine.Engine.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/networks/prune", nil))
}

func (f *fake) hasNetwork(name string) bool {
	all := slices.Collect(maps.Values(f.Networks()))
	return slices.ContainsFunc(all, func(n enginetest.Network) bool { return n.Name == name })
}

func TestStart_asksForAnotherPrepareAfterAPrune(t *testing.T) {
	for name, c := range map[string]struct{ isPruned, isCreatedAgain bool }{
		"the network is gone": {true, false}, "another task has created it again": {true, true}, "another cause": {},
	} {
		t.Run(name, func(t *testing.T) {
			engine := newFake(t, "app@"+digest)
			e, web := run(t, engine), taskIn("t1", "front")
			if err := e.Prepare(t.Context(), web, nil); err != nil {
				t.Fatal(err)
			}
			id := slices.Collect(maps.Keys(engine.Containers()))[0]
			engine.Fail("POST", "/containers/"+id+"/start", http.StatusInternalServerError, "it does not start")
			if c.isPruned {
				engine.pruneNetworks()
			}
			if c.isCreatedAgain {
				if err := e.Prepare(t.Context(), taskIn("t2", "front"), nil); err != nil {
					t.Fatal(err)
				}
			}
			_, err := e.Start(t.Context(), web)
			if setup := (*executor.SetupError)(nil); err == nil || errors.As(err, &setup) != c.isPruned {
				t.Fatalf("got %T: %[1]v", err)
			}
			if err := e.Prepare(t.Context(), web, nil); err != nil || !engine.hasNetwork("front") {
				t.Errorf("got %v and the networks %v", err, engine.Networks())
			}
		})
	}
}

func TestPrepare_createsNetworksAgainAfterAPrune(t *testing.T) {
	for prunes, succeeds := range map[int32]bool{2: true, 1000: false} {
		engine := newFake(t, "app@"+digest)
		var connects atomic.Int32
		engine.Handle("POST", "/networks/back/connect", func(w http.ResponseWriter, r *http.Request) {
			if connects.Add(1) <= prunes {
				engine.pruneNetworks()
			}
			engine.Answer(w, r)
		})
		err := run(t, engine).Prepare(t.Context(), taskIn("t1", "front", "back"), nil)
		if (err == nil) != succeeds || engine.hasNetwork("front") != succeeds {
			t.Errorf("after %d prunes: got %v and the networks %v", prunes, err, engine.Networks())
		}
	}
}

func TestStart_asksForAnotherPrepareIfTheContainerWasPruned(t *testing.T) {
	for name, duringStart := range map[string]bool{"before the start": false, "during the start": true} {
		t.Run(name, func(t *testing.T) {
			engine := newFake(t, "app@"+digest)
			e, web := run(t, engine), taskIn("t1")
			if err := e.Prepare(t.Context(), web, nil); err != nil {
				t.Fatal(err)
			}
			id := slices.Collect(maps.Keys(engine.Containers()))[0]
			engine.Handle("POST", "/containers/"+id+"/start", func(w http.ResponseWriter, _ *http.Request) {
				engine.RemoveContainer(id)
				http.Error(w, "container is marked for removal", http.StatusConflict)
			})
			if !duringStart {
				engine.RemoveContainer(id)
			}
			_, err := e.Start(t.Context(), web)
			if _, isSetup := errors.AsType[*executor.SetupError](err); !isSetup {
				t.Fatalf("got %T: %[1]v", err)
			}
			if err := e.Prepare(t.Context(), web, nil); err != nil {
				t.Fatal(err)
			}
			if _, err := e.Start(t.Context(), web); err != nil {
				t.Errorf("the second start: %v", err)
			}
		})
	}
}

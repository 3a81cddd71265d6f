package create_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/create"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/testing/enginetest"
)

// gpuSwarm has the nodes n1 without GPUs, n2 with two by CDI names, and n3 with one by its UUID.
type gpuSwarm struct {
	*clustertest.Swarm
	t       *testing.T
	engines []*enginetest.Engine
	cluster *multiengine.Cluster
}

func newGPUSwarm(t *testing.T, prepare func(engines []*enginetest.Engine)) *gpuSwarm {
	s := &gpuSwarm{t: t, engines: enginetest.StartMany(t, 3), Swarm: &clustertest.Swarm{GPUs: map[string][]state.GPU{
		"n2": {{Kind: "gpu", Name: "a.com/gpu=0"}, {Kind: "gpu", Name: "a.com/gpu=1"}},
		"n3": {{Kind: "NVIDIA-GPU", Name: "GPU-45cb"}},
	}}}
	if prepare == nil {
		clustertest.AddBusybox(s.engines...)
	} else {
		prepare(s.engines)
	}
	s.cluster = s.Manage(t, multiengine.Config{}, s.engines...)
	return s
}

func gpuCount(n int) string  { return fmt.Sprintf(`{"Count":%d,"Capabilities":[["gpu"]]}`, n) }
func gpuID(id string) string { return `{"DeviceIDs":["` + id + `"],"Capabilities":[["gpu"]]}` }
func cdi(name string) string { return `{"Driver":"cdi","DeviceIDs":["` + name + `"]}` }

// run creates a container. It returns its node, the devices that its engine was asked for, and the warnings; or
// the error.
func (s *gpuSwarm) run(name, request string, env ...string) string {
	s.t.Helper()
	variables, err := json.Marshal(env)
	if err != nil {
		s.t.Fatal(err)
	}
	body := fmt.Sprintf(`{"Image":"busybox","Env":%s,"HostConfig":{"DeviceRequests":[%s]}}`, variables, request)
	options := create.Options{Query: url.Values{"name": {name}}, Body: []byte(body)}
	answer, err := s.cluster.Creator.Create(s.t.Context(), options)
	if err != nil {
		return err.Error()
	}
	found, err := s.cluster.Container(name)
	if err != nil {
		return err.Error()
	}
	words := []string{found.Engine.Name()}
	for _, d := range found.Host.DeviceRequests {
		words = append(words, d.DeviceIDs...)
		if d.Count != 0 {
			words = append(words, fmt.Sprint("count=", d.Count))
		}
	}
	return strings.Join(append(words, clustertest.Decode[struct{ Warnings []string }](s.t, answer).Warnings...), " ")
}

func (s *gpuSwarm) want(got, part string) {
	s.t.Helper()
	if !strings.Contains(got, part) {
		s.t.Errorf("got %q, want %q", got, part)
	}
}

// reserved returns the GPUs of a node that tasks must not get.
func (s *gpuSwarm) reserved(node int) string {
	return fmt.Sprint(s.cluster.ReservedResources()[s.engines[node-1].Address()].GPUs)
}

func TestCreate_placesAndReservesGPUs(t *testing.T) {
	const both = "[{gpu a.com/gpu=0} {gpu a.com/gpu=1}]"
	for _, c := range []struct{ request, constraint, want, onN2 string }{
		{gpuCount(2), "", "n2 a.com/gpu=0 a.com/gpu=1", both},
		{gpuCount(1), "node==n3", "n3 GPU-45cb", "[]"},
		{gpuCount(-1), "node==n2", "n2 a.com/gpu=0 a.com/gpu=1", both},
		{gpuCount(3), "", "n2 has 2 of 2 free", "[]"},
		{gpuID("1"), "", "n2 a.com/gpu=1", "[{gpu a.com/gpu=1}]"},
		{gpuID("GPU-45cb-77aa"), "", "n3 GPU-45cb", "[]"},
		{gpuID("GPU-9"), "node==n2", "n2 GPU-9 node n2 reports its GPUs by other names", both},
		{cdi("a.com/gpu=1"), "", "n2 a.com/gpu=1", "[{gpu a.com/gpu=1}]"},
		{cdi("a.com/gpu.coherent=all"), "node==n2", "n2 a.com/gpu.coherent=all", both},
		{cdi("a.com/camera=0"), "node==n2", "n2 a.com/camera=0", "[]"},
		{gpuCount(1) + "," + cdi("a.com/gpu=0"), "", "n2 a.com/gpu=0 a.com/gpu=1", both},
		{gpuCount(-1), "node==n1", "n1 count=-1 node n1 reports no GPUs", "[]"},
	} {
		t.Run(c.request+c.constraint, func(t *testing.T) {
			s := newGPUSwarm(t, nil)
			var env []string
			if c.constraint != "" {
				env = []string{"constraint:" + c.constraint}
			}
			s.want(s.run("train", c.request, env...), c.want)
			s.want(s.reserved(2), c.onN2)
		})
	}
}

func TestCreate_givesEachGPUToOneUser(t *testing.T) {
	s := newGPUSwarm(t, nil)
	s.SetTaskGPU("n2", "a.com/gpu=0", "web.1")
	s.want(s.run("first", gpuID("0")), "n2 has given a.com/gpu=0 to task web.1")
	got := make([]string, 3)
	clustertest.Concurrently(3, func(i int) { got[i] = s.run(fmt.Sprint("train", i), gpuCount(1)) })
	slices.Sort(got)
	s.want(strings.Join(got, "; "), "n2 a.com/gpu=1; n3 GPU-45cb; no node has the requested GPUs free")
	s.want(s.run("last", gpuCount(1), "constraint:node!=n3"), "has given the others to task web.1")
}

func TestCreate_respectsGPUsOfContainersFromAnEnginesOwnSocket(t *testing.T) {
	s := newGPUSwarm(t, func(engines []*enginetest.Engine) {
		clustertest.AddBusybox(engines...)
		host := json.RawMessage(`{"DeviceRequests":[` + gpuCount(1) + `]}`)
		engines[1].AddContainer(enginetest.Container{Name: "old", Running: true, HostConfig: host})
	})
	s.want(s.reserved(2), "[{gpu a.com/gpu=0}]")
	s.want(s.run("train", gpuCount(1), "constraint:node==n2"), "n2 a.com/gpu=1")
}

func TestCreate_doesNotGiveUpGPUsForTheNodeWithTheImage(t *testing.T) {
	s := newGPUSwarm(t, func(engines []*enginetest.Engine) { clustertest.AddBusybox(engines[0]) })
	if got := s.run("train", gpuCount(2)); len(s.engines[0].Containers()) > 0 {
		t.Errorf("the container is on a node without GPUs: %s", got)
	}
}

func TestCreate_failsIfATaskGetsItsGPUDuringThePull(t *testing.T) {
	s := newGPUSwarm(t, func(engines []*enginetest.Engine) {
		engines[1].Publish(enginetest.Image{Tags: []string{"busybox:latest"}})
	})
	s.engines[1].Handle("POST", "/images/create", func(w http.ResponseWriter, r *http.Request) {
		s.SetTaskGPU("n2", "a.com/gpu=0", "web.1")
		s.engines[1].Answer(w, r)
	})
	s.want(s.run("train", gpuCount(2)), "GPU a.com/gpu=0 of node n2 was given to task web.1 meanwhile")
}

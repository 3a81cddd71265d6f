package logapi_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/dockerapi/routertest"
	"github.com/skep/skep/internal/swarm/api/logapi"
	"github.com/skep/skep/internal/swarm/api/swarmapi"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/node/swarmtest"
	"github.com/skep/skep/internal/testing/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

const web = `{"Name":"web","Labels":{"l":"1"},"TaskTemplate":{"ContainerSpec":{"Image":"busybox:latest","Args":["sleep","9"]}},"Mode":{"Replicated":{"Replicas":2}}}`

// harness is the API server of a swarm's only manager.
type harness struct {
	*routertest.Harness
	node *swarmtest.Node
	t    *testing.T
}

func openWithSwarm(t *testing.T) *harness {
	t.Helper()
	node := swarmtest.New(t)
	options := dockerapi.Options{APIVersion: func() apiversion.Version { return apiversion.Max }}
	server := routertest.Open(t, options, swarmapi.New(node, nil), logapi.Router{Node: node})
	server.Header = http.Header{"Content-Type": {"application/json"}}
	server.Want("POST", "/swarm/init", strings.NewReader(`{}`), 200, `"`+swarmtest.NodeID+`"`)
	return &harness{Harness: server, node: node, t: t}
}

// create creates a service, and returns its ID.
func (d *harness) create(spec string) string {
	d.t.Helper()
	status, text := d.Call("POST", "/services/create", strings.NewReader(spec))
	if status != http.StatusCreated {
		d.t.Fatalf("create a service: %d %s", status, text)
	}
	var created struct{ ID string }
	if err := json.Unmarshal([]byte(text), &created); err != nil {
		d.t.Fatal(err)
	}
	return created.ID
}

// addTask adds a task to a service, in place of the manager's orchestrator.
func (d *harness) addTask(id, service string, change func(*swarmv1.Task)) {
	d.t.Helper()
	task := &swarmv1.Task{
		Id: id, ServiceId: service, Slot: 1, NodeId: swarmtest.NodeID,
		Spec: d.node.Store.View().Services.Get(service).GetSpec().GetTask(),
	}
	if change != nil {
		change(task)
	}
	d.add(task)
}

// addNode adds a worker to the swarm.
func (d *harness) addNode(id, hostname string) {
	d.t.Helper()
	d.add(&swarmv1.Node{
		Id:          id,
		Spec:        &swarmv1.NodeSpec{Membership: swarmv1.NodeSpec_ACCEPTED},
		Description: &swarmv1.NodeDescription{Hostname: hostname},
	})
}

func (d *harness) add(o store.Object) {
	d.t.Helper()
	if err := d.node.Store.Update(d.t.Context(), func(tx *store.Tx) error { return tx.Create(o) }); err != nil {
		d.t.Fatal(err)
	}
}

func message(text string) string {
	b, _ := json.Marshal(text)
	return `{"message":` + string(b) + `}`
}

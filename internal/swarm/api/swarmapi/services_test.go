package swarmapi_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	api "github.com/moby/moby/api/types/swarm"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/dockerapi/routertest"
	"github.com/skep/skep/internal/swarm/api/serviceimage"
	"github.com/skep/skep/internal/swarm/api/swarmapi"
	"github.com/skep/skep/internal/swarm/manager/store"
	"github.com/skep/skep/internal/swarm/node/swarmtest"
)

const web = `{"Name":"web","Labels":{"l":"1"},"TaskTemplate":{"ContainerSpec":{"Image":"busybox:latest","Args":["sleep","9"]}},"Mode":{"Replicated":{"Replicas":2}}}`

func (d *harness) create(spec string) string {
	d.t.Helper()
	return ask[api.ServiceCreateResponse](d, "POST", "/services/create", spec, 201).ID
}

func (d *harness) service(ref string) api.Service {
	d.t.Helper()
	return ask[api.Service](d, "GET", "/services/"+ref, "", 200)
}

func (d *harness) stored(id string) *swarmv1.Service { return d.node.Store.View().Services.Get(id) }

// addTask adds a task to a service, in place of the manager's orchestrator.
func (d *harness) addTask(id, service string, change func(*swarmv1.Task)) {
	d.t.Helper()
	s := d.stored(service)
	task := &swarmv1.Task{
		Id: id, ServiceId: service, Spec: s.GetSpec().GetTask(), SpecVersion: s.GetSpecVersion(), ServiceAnnotations: s.GetSpec().GetAnnotations(),
		Slot: 1, NodeId: swarmtest.NodeID, Status: &swarmv1.TaskStatus{State: swarmv1.TaskState_RUNNING}, DesiredState: swarmv1.TaskState_RUNNING,
	}
	if change != nil {
		change(task)
	}
	if err := d.node.Store.Update(d.t.Context(), func(tx *store.Tx) error { return tx.Create(task) }); err != nil {
		d.t.Fatal(err)
	}
}

func TestServices_createUpdateRemove(t *testing.T) {
	d := openWithSwarm(t)
	d.Want("GET", "/services?status=true", nil, 200, "[]")
	d.Want("GET", "/services/web?insertDefaults=false", nil, 404, message("service web not found"))
	id := d.create(web)
	d.Want("POST", "/services/create", strings.NewReader(web), 409, message("rpc error: code = AlreadyExists desc = name conflicts with an existing object: service web already exists"))
	for _, ref := range []string{id, "web", id[:5]} {
		if s := d.service(ref); s.ID != id || s.Version.Index == 0 || *s.Spec.Mode.Replicated.Replicas != 2 || s.Spec.TaskTemplate.Runtime != "container" || s.PreviousSpec != nil {
			t.Errorf("%s is %+v", ref, s)
		}
	}
	if whole := ask[api.Service](d, "GET", "/services/web?insertDefaults=true", "", 200); whole.Spec.UpdateConfig == nil || whole.Spec.TaskTemplate.ContainerSpec.StopGracePeriod.Seconds() != 10 {
		t.Errorf("got %+v", whole.Spec)
	}
	d.Want("GET", "/services/web?insertDefaults=maybe", nil, 400, message("invalid value for insertDefaults: maybe"))
	d.Want("DELETE", "/services/web", nil, 200, "")
	d.Want("DELETE", "/services/web", nil, 404, message("service web not found"))
}

func TestServices_rejectOutdatedVersion(t *testing.T) {
	d := openWithSwarm(t)
	id := d.create(web)
	before := d.service(id)
	path := "/services/web/update?version=" + before.Version.String()
	d.Want("POST", path, strings.NewReader(strings.Replace(web, `:2}`, `:5}`, 1)), 200, `{"Warnings":null}`)
	after := d.service(id)
	if *after.Spec.Mode.Replicated.Replicas != 5 || *after.PreviousSpec.Mode.Replicated.Replicas != 2 {
		t.Errorf("got %+v", after)
	}
	// Programs look for the whole text and then retry.
	d.Want("POST", path, strings.NewReader(web), 500, message("rpc error: code = Unknown desc = update out of sequence"))
	path = "/services/web/update?version=" + after.Version.String()
	d.Want("POST", path+"&rollback=sideways", strings.NewReader(web), 400, message("unrecognized rollback option sideways"))
	d.Want("POST", path+"&rollback=previous", strings.NewReader(web), 200, `{"Warnings":null}`)
	if back := d.service(id); *back.Spec.Mode.Replicated.Replicas != 2 || back.UpdateStatus.State != "rollback_started" || back.UpdateStatus.Message != "manually requested rollback" {
		t.Errorf("got %+v", back)
	}
	d.Want("POST", "/services/web/update", strings.NewReader(web), 400, message(`invalid service version '': strconv.ParseUint: parsing "": invalid syntax`))
	d.Want("POST", "/services/nope/update?version=1", strings.NewReader(web), 404, message("service nope not found"))
}

func TestServices_keepAndHideRegistryAuth(t *testing.T) {
	d := openWithSwarm(t)
	auth := func(s *swarmv1.ServiceSpec) string {
		return s.GetTask().GetContainer().GetPullOptions().GetRegistryAuth()
	}
	d.Header.Set("X-Registry-Auth", "first")
	id := d.create(web)
	update := func(query, wantNow string) {
		t.Helper()
		status, text := d.Call("POST", "/services/web/update?version="+d.service(id).Version.String()+query, strings.NewReader(strings.Replace(web, `"9"`, fmt.Sprintf(`"%d"`, d.service(id).Version.Index), 1)))
		if got := auth(d.stored(id).GetSpec()); status != 200 || got != wantNow {
			t.Errorf("%s: %d %s; the access is %q, want %q", query, status, text, got, wantNow)
		}
	}
	d.Header.Set("X-Registry-Auth", "second")
	update("", "second")
	d.Header.Del("X-Registry-Auth")
	update("&registryAuthFrom=spec", "second")
	d.Header.Set("X-Registry-Auth", "third")
	update("", "third")
	d.Header.Del("X-Registry-Auth")
	update("&registryAuthFrom=previous-spec", "second")
	if _, text := d.Call("GET", "/services/web", nil); strings.Contains(text, "second") || strings.Contains(text, "PullOptions") {
		t.Errorf("the response contains the registry credentials: %s", text)
	}
	path := "/services/web/update?version=" + d.service(id).Version.String()
	d.Want("POST", path+"&registryAuthFrom=x", strings.NewReader(web), 400, message("invalid registryAuthFrom 'x'"))
	other := d.create(strings.Replace(web, "web", "other", 1))
	d.Want("POST", "/services/other/update?registryAuthFrom=previous-spec&version="+d.service(other).Version.String(), strings.NewReader(web), 400, message("service does not have a previous spec"))
}

func TestServices_getRandomName(t *testing.T) {
	d := openWithSwarm(t)
	for range 20 {
		id := d.create(`{"TaskTemplate":{"ContainerSpec":{"Image":"busybox"}}}`)
		if s := d.service(id); !regexp.MustCompile(`^[a-z]+_[a-z]+$`).MatchString(s.Spec.Name) || *s.Spec.Mode.Replicated.Replicas != 1 {
			t.Errorf("got %+v", s.Spec)
		}
	}
}

func TestServices_areListedByFilter(t *testing.T) {
	d := openWithSwarm(t)
	id := d.create(web)
	d.create(`{"Name":"everywhere","TaskTemplate":{"ContainerSpec":{"Image":"busybox"}},"Mode":{"Global":{}}}`)
	d.create(`{"Name":"once","TaskTemplate":{"ContainerSpec":{"Image":"busybox"}},"Mode":{"ReplicatedJob":{}}}`)
	for filters, want := range map[string]int{
		``: 3, `{"name":["we"]}`: 1, `{"name":["eb"]}`: 0, `{"id":["` + id[:9] + `"]}`: 1, `{"label":["l=1"]}`: 1, `{"label":["l=2"]}`: 0, `{"label":["l"]}`: 1,
		`{"mode":["global"]}`: 1, `{"mode":["global","replicated"]}`: 2, `{"mode":["replicated-job"]}`: 1, `{"mode":["global-job"]}`: 0, `{"runtime":["plugin"]}`: 0,
	} {
		if got := ask[[]api.Service](d, "GET", "/services?filters="+escape(filters), "", 200); len(got) != want {
			t.Errorf("%s: got %d services, want %d", filters, len(got), want)
		}
	}
	d.Want("GET", "/services?filters="+escape(`{"x":["y"]}`), nil, 400, message("invalid filter 'x'"))
}

func TestServices_countTheirTasksOnRequest(t *testing.T) {
	d := openWithSwarm(t)
	id := d.create(web)
	d.addTask("t1", id, nil)
	if plain := ask[[]api.Service](d, "GET", "/services", "", 200); plain[0].ServiceStatus != nil {
		t.Errorf("got %+v", plain[0].ServiceStatus)
	}
	got := ask[[]api.Service](d, "GET", "/services?status=1", "", 200)[0].ServiceStatus
	if got == nil || got.RunningTasks != 1 || got.DesiredTasks != 2 {
		t.Errorf("got %+v", got)
	}
}

func TestServices_returnDockersErrors(t *testing.T) {
	d := openWithSwarm(t)
	for part, why := range map[string]string{
		`"Mode":{"Global":{},"Replicated":{}}`:                                  `must specify only one service mode`,
		`"UpdateConfig":{"FailureAction":"x"}`:                                  `unrecognized update failure action x`,
		`"UpdateConfig":{"Order":"x"}`:                                          `unrecognized update order x`,
		`"EndpointSpec":{"Mode":"x"}`:                                           `invalid resolution mode: "x"`,
		`"TaskTemplate":{"RestartPolicy":{"Condition":"x"}}`:                    `invalid RestartCondition: "x"`,
		`"TaskTemplate":{"ContainerSpec":{"Mounts":[{"Type":"image"}]}}`:        `invalid MountType: "image"`,
		`"TaskTemplate":{"ContainerSpec":{"Configs":[{"ConfigID":"x"}]}}`:       `invalid Config: either File or Runtime should be set`,
		`"TaskTemplate":{"ContainerSpec":{"Privileges":{"CredentialSpec":{}}}}`: `invalid CredentialSpec: must either provide "file", "registry", or "config" for credential spec`,
		`"TaskTemplate":{"ContainerSpec":{},"Runtime":"plugin"}`:                `mismatched Runtime and *Spec fields`,
		`"TaskTemplate":{"ContainerSpec":{}}`:                                   `rpc error: code = InvalidArgument desc = ContainerSpec: image reference must be provided`,
		`"TaskTemplate":{}`:                                                     `rpc error: code = InvalidArgument desc = TaskSpec: missing runtime`,
		`"TaskTemplate":{"ContainerSpec":{"Image":"busybox","Secrets":[{"SecretID":"x","SecretName":"n","File":{"Name":"n"}}]}}`: `rpc error: code = InvalidArgument desc = secret not found: n`,
	} {
		d.Want("POST", "/services/create", strings.NewReader(`{"Name":"web",`+part+`}`), 400, message(why))
	}
	d.Want("POST", "/services/create", strings.NewReader(strings.Replace(web, `}}`, `},"Networks":[{"Target":"nope"}]}`, 1)), 404, message("rpc error: code = NotFound desc = network nope not found"))
}

func TestServices_aMountWithoutATypeIsABind(t *testing.T) {
	d := openWithSwarm(t)
	id := d.create(`{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"busybox","Mounts":[{"Source":"/srv","Target":"/srv"}]}}}`)
	if got := d.service(id).Spec.TaskTemplate.ContainerSpec.Mounts; len(got) != 1 || got[0].Type != "bind" {
		t.Errorf("got %+v", got)
	}
}

func TestServices_acceptNetworksInServiceSpec(t *testing.T) {
	d := openWithSwarm(t)
	const spec = `{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"busybox"}},"Networks":[{"Target":"nope"}]}`
	for _, version := range []string{"/v1.25", "/v1.51"} {
		d.Want("POST", version+"/services/create", strings.NewReader(spec), 404, message("rpc error: code = NotFound desc = network nope not found"))
	}
}

// Up to API version 1.43, clients may set networks in the service spec, and then find
// them there.
func TestServices_showNetworksInFieldThatClientUsed(t *testing.T) {
	d := openWithSwarm(t)
	type known struct {
		Version api.Version
		Spec    struct {
			Name         string
			TaskTemplate json.RawMessage
			Networks     []api.NetworkAttachmentConfig
		}
	}
	const beside, inTask = `{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"busybox"}},"Networks":[{"Target":"host"}]}`,
		`{"Name":"db","TaskTemplate":{"ContainerSpec":{"Image":"busybox"},"Networks":[{"Target":"host"}]}}`
	ask[api.ServiceCreateResponse](d, "POST", "/v1.43/services/create", beside, 201)
	ask[api.ServiceCreateResponse](d, "POST", "/v1.43/services/create", inTask, 201)
	for path, want := range map[string]int{"/v1.43/services/web": 1, "/v1.44/services/web": 0, "/v1.43/services/db": 0} {
		if got := ask[known](d, "GET", path, "", 200).Spec; len(got.Networks) != want || !strings.Contains(string(got.TaskTemplate), `"Networks":[{`) {
			t.Errorf("%s: %+v, and in the task %s", path, got.Networks, got.TaskTemplate)
		}
	}
	for _, s := range ask[[]known](d, "GET", "/v1.43/services", "", 200) {
		if beside := s.Spec.Name == "web"; len(s.Spec.Networks) > 0 != beside {
			t.Errorf("listed: %+v", s.Spec)
		}
	}
	version := ask[known](d, "GET", "/v1.43/services/web", "", 200).Version
	ask[struct{}](d, "POST", "/v1.43/services/web/update?version="+version.String(), beside, 200)
	if got := ask[known](d, "GET", "/v1.43/services/web", "", 200); len(got.Spec.Networks) != 1 {
		t.Errorf("after an update: got %+v, want one network", got)
	}
}

func TestServices_keepNetworksWhenOldClientsUpdate(t *testing.T) {
	d := openWithSwarm(t)
	id := d.create(`{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"busybox"},"Networks":[{"Target":"host"}]}}`)
	type known struct { // the fields that such a client reads and sends back
		Version api.Version
		Spec    struct {
			Name         string
			TaskTemplate struct{ ContainerSpec map[string]any }
			Networks     []map[string]any
		}
	}
	shown := ask[known](d, "GET", "/v1.24/services/web", "", 200)
	if listed := ask[[]known](d, "GET", "/v1.24/services", "", 200); len(listed) != 1 || len(listed[0].Spec.Networks) != 1 {
		t.Errorf("got %+v", listed)
	}
	spec, _ := json.Marshal(shown.Spec)
	ask[struct{}](d, "POST", "/v1.24/services/web/update?version="+shown.Version.String(), string(spec), 200)
	if got := d.service(id).Spec.TaskTemplate.Networks; len(got) != 1 {
		t.Errorf("got the networks %v after an update with %s", got, spec)
	}
}

// registry is a fake that returns a digest or an error.
type registry struct {
	refusal error
	auth    string
}

func (r *registry) Digest(_ context.Context, _, auth string) (string, error) {
	r.auth = auth
	return "sha256:" + strings.Repeat("1", 64), r.refusal
}

func TestServices_ofOldClientsGetDigest(t *testing.T) {
	d, r := openWithSwarm(t), &registry{}
	d.Harness = routertest.Open(t, dockerapi.Options{APIVersion: func() apiversion.Version { return apiversion.Max }}, swarmapi.New(d.node, &serviceimage.Resolver{Registry: r}))
	d.Header = http.Header{"Content-Type": {"application/json"}, "X-Registry-Auth": {"me"}}
	image := func(id string) string { return d.service(id).Spec.TaskTemplate.ContainerSpec.Image }
	if id := d.create(`{"Name":"new","TaskTemplate":{"ContainerSpec":{"Image":"busybox"}}}`); image(id) != "busybox" {
		t.Errorf("a new client's image was changed to %s", image(id))
	}
	old := ask[api.ServiceCreateResponse](d, "POST", "/v1.29/services/create", `{"Name":"old","TaskTemplate":{"ContainerSpec":{"Image":"busybox"}}}`, 201)
	if !strings.HasPrefix(image(old.ID), "busybox:latest@sha256:1") || r.auth != "me" || old.Warnings != nil {
		t.Errorf("got image %s, registry auth %q, warnings %v; want an image with a digest", image(old.ID), r.auth, old.Warnings)
	}
	r.refusal = errors.New("no route to host")
	lone := ask[api.ServiceCreateResponse](d, "POST", "/v1.29/services/create", `{"Name":"lone","TaskTemplate":{"ContainerSpec":{"Image":"busybox"}}}`, 201)
	if image(lone.ID) != "busybox" || len(lone.Warnings) != 1 || !strings.Contains(lone.Warnings[0], "no route to host") {
		t.Errorf("got %s, %v", image(lone.ID), lone.Warnings)
	}
}

func TestTasks_areFoundAndListed(t *testing.T) {
	d := openWithSwarm(t)
	id := d.create(web)
	other := d.create(strings.Replace(strings.Replace(web, "web", "other", 1), `"1"`, `"2"`, 1))
	d.addNode(otherNode, "n2", nil)
	d.addTask("aaa1", id, nil)
	d.addTask("aaa2", id, func(t *swarmv1.Task) {
		t.Slot, t.NodeId, t.DesiredState = 2, otherNode, swarmv1.TaskState_SHUTDOWN
		t.Status = &swarmv1.TaskStatus{State: swarmv1.TaskState_FAILED, Err: "task: non-zero exit (1)"}
		t.SpecVersion, t.Spec = &swarmv1.Version{Index: 1}, &swarmv1.TaskSpec{Runtime: t.GetSpec().GetRuntime(), ForceUpdate: 1}
	})
	d.addTask("bbb1", other, nil)
	for filters, want := range map[string]string{
		``: "aaa1 aaa2 bbb1", `{"id":["aaa"]}`: "aaa1 aaa2", `{"service":["web"]}`: "aaa1 aaa2", `{"service":["` + id[:8] + `"]}`: "aaa1 aaa2",
		`{"service":["web","other"]}`: "aaa1 aaa2 bbb1", `{"node":["n2"]}`: "aaa2", `{"name":["web.2"]}`: "aaa2", `{"label":["l=2"]}`: "bbb1",
		`{"desired-state":["running"]}`: "aaa1 bbb1", `{"desired-state":["shutdown"]}`: "aaa2", `{"service":["web"],"_up-to-date":["true"]}`: "aaa1",
		`{"runtime":["plugin"]}`: "",
	} {
		var ids []string
		for _, task := range ask[[]api.Task](d, "GET", "/tasks?filters="+escape(filters), "", 200) {
			ids = append(ids, task.ID)
		}
		if got := strings.Join(ids, " "); got != want {
			t.Errorf("%s: got %q, want %q", filters, got, want)
		}
	}
	for filters, why := range map[string]string{`{"service":["nope"]}`: "service nope not found", `{"node":["nope"]}`: "node nope not found"} {
		d.Want("GET", "/tasks?filters="+escape(filters), nil, 404, message(why))
	}
	d.Want("GET", "/tasks?filters="+escape(`{"desired-state":["x"]}`), nil, 400, message("invalid filter 'desired-state=x'"))
	failed := ask[api.Task](d, "GET", "/tasks/aaa2", "", 200)
	if failed.Slot != 2 || failed.Status.State != "failed" || failed.Status.Err == "" || failed.DesiredState != "shutdown" || failed.Labels == nil {
		t.Errorf("got %+v", failed)
	}
	d.Want("GET", "/tasks/nope", nil, 404, message("task nope not found"))
	d.Want("GET", "/tasks/aaa", nil, 400, message("task aaa is ambiguous (2 matches found)"))
}

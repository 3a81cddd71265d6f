package actions

import (
	"encoding/json"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"
	"pgregory.net/rapid"

	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/model/fit"
	"github.com/skep/skep/internal/ui/model"
)

var textarea = regexp.MustCompile(`(?s)<textarea[^>]* name="([^"]*)"[^>]*>\n(.*?)</textarea>`)

// formOf returns the values that a browser sends for the form of a page.
func formOf(w *httptest.ResponseRecorder) url.Values {
	form := url.Values{}
	for _, f := range input.FindAllStringSubmatch(w.Body.String(), -1) {
		if f[2] != "yes" {
			form.Set(f[1], html.UnescapeString(f[2]))
		}
	}
	for _, f := range textarea.FindAllStringSubmatch(w.Body.String(), -1) {
		form.Set(f[1], strings.ReplaceAll(html.UnescapeString(f[2]), "\n", "\r\n"))
	}
	return form
}

func skepView() *model.View {
	view := testView()
	view.Kind, view.Server = model.Swarm, "skep 1.0"
	return view
}

func asDeployer(view *model.View) *model.View {
	view.User = &access.User{Name: "ann", Role: access.Deployer, Stacks: []string{"shop", "blog"}}
	return view
}

// withWeb returns the objects after a change of the service web.
func withWeb(change func(*swarm.ServiceSpec)) map[string]any {
	all := objects()
	web := all["/services/web1"].(swarm.Service)
	change(&web.Spec)
	all["/services/web1"], all["/services"] = web, []swarm.Service{web}
	return all
}

func sentSpec(t *testing.T, p *page, w *httptest.ResponseRecorder) (spec swarm.ServiceSpec) {
	t.Helper()
	if err := json.Unmarshal(p.docker.body, &spec); err != nil || w.Code != http.StatusSeeOther {
		t.Fatalf("answer is %d, spec is %s, %v\n%s", w.Code, p.docker.body, err, w.Body)
	}
	return spec
}

func wantNothingDone(t *testing.T, p *page, w *httptest.ResponseRecorder, status int, texts ...string) {
	t.Helper()
	wantText(t, w, texts...)
	if w.Code != status || len(p.docker.calls) > 0 {
		t.Errorf("answer is %d, want %d; requests are %q", w.Code, status, p.docker.calls)
	}
}

func TestPairs_surviveTheirText(t *testing.T) {
	text := rapid.OneOf(rapid.String(), rapid.StringOf(rapid.RuneFrom([]rune("a= \"\\#'`\n\r\t\u00a0\u2028"))))
	rapid.Check(t, func(t *rapid.T) {
		p := pair{name: text.Draw(t, "name"), bare: rapid.Bool().Draw(t, "bare")}
		if !p.bare {
			p.value = text.Draw(t, "value")
		}
		shown := formatPairs([]pair{p})
		got, err := parsePairs(shown, nil)
		if err != nil || !slices.Equal(got, []pair{p}) || strings.ContainsAny(shown, "\r\x00") {
			t.Fatalf("%q became %+v, %v", shown, got, err)
		}
	})
}

func TestEnvironment_keepsTheValuesThatAreNotEdited(t *testing.T) {
	env := []string{
		"KEY=-----BEGIN\nabc\r\n", "URL=a=b&c=+", "PAD=  x ", `JSON="q"`, `PATH=C:\new`, "BARE", "EMPTY=",
		"HTML=</textarea>&amp;", "TWICE=1", "TWICE=2",
	}
	all := withWeb(func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Env = env })
	p := newPage(t, skepView(), all, false)
	const path = "/actions/service/web/environment"
	form := formOf(p.get(path))
	wantNothingDone(t, p, p.post(path, form), http.StatusSeeOther)
	form.Set("environment", form.Get("environment")+"\r\nNEW=1\r\nLINES=\"a\\nb\"\r\n")
	got := sentSpec(t, p, p.post(path, form)).TaskTemplate.ContainerSpec.Env
	if want := slices.Concat(env, []string{"NEW=1", "LINES=a\nb"}); !slices.Equal(got, want) {
		t.Errorf("the environment is %q, want %q", got, want)
	}
}

func TestEnvironment_refusesMistakes(t *testing.T) {
	p := newPage(t, skepView(), objects(), false)
	for text, problem := range map[string]string{
		"A=1\r\nA=2": "line 2: A is set already", "export A=1": "no spaces", "=1": "write NAME=value",
		"A=\"one\r\ntwo\"": "must end with one", `A="\x00"`: "zero byte",
	} {
		w := p.submit("/actions/service/web1/environment", "environment", text)
		wantNothingDone(t, p, w, http.StatusBadRequest, problem, text)
	}
}

func TestEnvironment_showsAConcurrentChangeInsteadOfUndoingIt(t *testing.T) {
	const path = "/actions/service/web1/environment"
	p := newPage(t, skepView(), objects(), false)
	form := formOf(p.get(path))
	form.Set("environment", "MINE=1")

	p = newPage(t, skepView(), withWeb(func(s *swarm.ServiceSpec) { s.TaskTemplate.ForceUpdate++ }), false)
	w := p.post(path, form)
	wantNothingDone(t, p, w, http.StatusConflict, "This has changed")
	if got := formOf(w).Get("environment"); got != "MINE=1" {
		t.Errorf("after a change of something else, the field has %q", got)
	}

	all := withWeb(func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Env = []string{"THEIRS=1"} })
	p = newPage(t, skepView(), all, false)
	w = p.post(path, form)
	wantNothingDone(t, p, w, http.StatusConflict, "What you had entered", "MINE=1")
	if got := formOf(w).Get("environment"); got != "THEIRS=1\r\n" {
		t.Errorf("after a change of the environment, the field has %q", got)
	}
}

func TestEdit_keepsUnknownFieldsTheLoginAndTheImage(t *testing.T) {
	const spec = `{"Name":"web","Future":9007199254740993,"TaskTemplate":{"ContainerSpec":{"Image":"web","Next":[1]},` +
		`"Resources":{"Limits":{"Pids":7,"Disks":2}}}}`
	all := map[string]any{"/services/web1": json.RawMessage(`{"ID":"web1","Version":{"Index":42},"Spec":` + spec + `}`)}
	p := newPage(t, skepView(), all, false)
	all[fitOfWeb] = failure{http.StatusNotFound, "page not found"}
	p.submit("/actions/service/web1/limits", "cpu-limit", "0.5")
	if want := strings.Replace(spec, `"Disks":2`, `"Disks":2,"NanoCPUs":500000000`, 1); string(p.docker.body) != want {
		t.Errorf("the spec is\n%s, want\n%s", p.docker.body, want)
	}
	const want = "POST /services/web1/update?keepImage=1&registryAuthFrom=spec&version=42"
	if !slices.Equal(p.docker.calls, []string{want}) {
		t.Errorf("requests are %q", p.docker.calls)
	}
}

func TestEdit_showsARefusalAndKeepsTheForm(t *testing.T) {
	p := newPage(t, skepView(), objects(), false)
	p.docker.refuse, p.docker.status = "the role deployer does not allow that", http.StatusForbidden
	w := p.submit("/actions/service/web1/environment", "environment", "A=1")
	if wantText(t, w, p.docker.refuse, "A=1"); w.Code != http.StatusForbidden {
		t.Errorf("answer is %d", w.Code)
	}
}

func TestLimits(t *testing.T) {
	const path = "/actions/service/web1/limits"
	p := newPage(t, skepView(), withWeb(func(s *swarm.ServiceSpec) {
		s.TaskTemplate.Resources.Limits = &swarm.Limit{NanoCPUs: 333333333, MemoryBytes: 100000001}
	}), false)
	wantText(t, p.get(path), "n1 (4 CPUs, 4GiB) and n2 (2 CPUs, 4GiB)", "3 tasks are replaced, 2 at a time.")
	wantNothingDone(t, p, p.submit(path), http.StatusSeeOther)
	for _, c := range [][3]string{
		{"cpu-limit", "NaN", "write a number"}, {"cpu-limit", "-1", "write a number"},
		{"memory-limit", "lots", "write a number"}, {"memory-limit", "512", "at least 6MiB"},
		{"memory-reservation", "1g", "not be larger than the memory limit"},
	} {
		wantNothingDone(t, p, p.submit(path, c[0], c[1]), http.StatusBadRequest, c[2])
	}
	wantNothingDone(t, p, p.submit(path, "cpu-limit", "3"), http.StatusOK, "more than n2 has")
	wantNothingDone(t, p, p.submit(path, "cpu-reservation", "5"), http.StatusOK, "The managers cannot be asked")
	p.docker.objects[fitOfWeb] = fit.Answer{Waiting: 1}
	w := p.submit(path, "cpu-reservation", "2", "memory-limit", "")
	wantNothingDone(t, p, w, http.StatusOK, "1 task would find no node", "Save anyway")
	spec := sentSpec(t, p, p.post(path, formOf(w)))
	if got := resourcesOf(&spec); got != (resources{cpuLimit: 333333333, cpuReservation: 2e9}) {
		t.Errorf("resources are %+v", got)
	}
}

func TestConstraints(t *testing.T) {
	const path = "/actions/service/db/constraints"
	p := newPage(t, skepView(), objects(), false)
	wantText(t, p.get(path), "n2 meets its constraints now.", "node.hostname == n2")
	wantNothingDone(t, p, p.post(path, formOf(p.get(path))), http.StatusSeeOther)
	wantNothingDone(t, p, p.submit(path, "constraints", "disk=ssd"), http.StatusBadRequest, "KEY==VALUE")
	wantNothingDone(t, p, p.submit(path, "constraints", "node.labels.a==b"), http.StatusOK, "No available node meets")
	spec := sentSpec(t, p, p.submit(path, "constraints", "node.role==manager\r\n\r\n node.labels.a!=b\r\n"))
	if got := constraintsOf(&spec); !slices.Equal(got, []string{"node.role==manager", "node.labels.a!=b"}) {
		t.Errorf("constraints are %q", got)
	}
	if spec = sentSpec(t, p, p.submit(path, "constraints", "")); len(constraintsOf(&spec)) > 0 {
		t.Errorf("constraints are %q", constraintsOf(&spec))
	}
}

func TestRun_startsEachKindOfJob(t *testing.T) {
	const path = "/actions/service/web1/run"
	wantRefusals(t, newPage(t, skepView(), objects(), false), map[string]string{"service/web1/run": "is not a job"})
	for total, want := range map[uint64]uint64{0: 1, 3: 3} {
		view := skepView()
		view.Service("web").Tasks = []*model.Task{{State: "running", Desired: "complete"}}
		p := newPage(t, view, withWeb(func(s *swarm.ServiceSpec) {
			s.Mode = swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{TotalCompletions: &total}}
			s.Labels = map[string]string{"skep.schedule": "@daily"}
		}), false)
		wantText(t, p.get(path), "Its schedule stays: @daily", "its 1 task is stopped")
		wantText(t, p.get("/actions/service/web1/environment"), "A change starts no run")
		spec := sentSpec(t, p, p.submit(path))
		if spec.TaskTemplate.ForceUpdate != 1 || *spec.Mode.ReplicatedJob.TotalCompletions != want {
			t.Errorf("the spec is %s", p.docker.body)
		}
	}
}

func TestNodeLabels_sayWhichTasksDependOnThem(t *testing.T) {
	const path = "/actions/node/n1/labels"
	all, view := objects(), skepView()
	n1, services := all["/nodes/node1"].(swarm.Node), all["/services"].([]swarm.Service)
	n1.Spec.Labels = map[string]string{"zone": "a"}
	all["/nodes/node1"] = n1
	services[0].Spec.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.labels.zone==a"}}
	services[1].Spec.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.labels.disk==ssd"}}
	view.Service("db").Tasks = []*model.Task{{State: "pending", Desired: "running"}}
	p := newPage(t, view, all, false)
	wantText(t, p.get(path), "n1 would meet the constraints of db (node.labels.disk==ssd)", "web (node.labels.zone==a)")
	wantNothingDone(t, p, p.submit(path, "labels", "zone=b"), http.StatusOK, "web (node.labels.zone==a) stop on n1")
	wantNothingDone(t, p, p.submit(path, "labels", "node.labels.disk==ssd"), http.StatusBadRequest, "it is disk=ssd")
	p.submit(path, "labels", "zone=a\r\ndisk=ssd\r\n")
	if !strings.Contains(string(p.docker.body), `"Labels":{"disk":"ssd","zone":"a"},"Role":"manager"`) {
		t.Errorf("the spec is %s", p.docker.body)
	}
}

func TestActions_takeNames(t *testing.T) {
	view := skepView()
	view.Secrets = append(view.Secrets, &model.Secret{ID: "sec2", Name: "spare"})
	view.Networks = append(view.Networks, &model.Network{ID: "net3", Name: "back"})
	p := newPage(t, view, objects(), false)
	wantRequests(t, p, map[string]string{
		"secret/spare/remove": "DELETE /secrets/sec2?", "network/back/remove": "DELETE /networks/net3?",
		"node/n2/pause": "POST /nodes/node2/update?version=7",
	})
	p.from = "http://example.com/services/web"
	if to := p.submit("/actions/service/web1/remove").Header().Get("Location"); to != "/services" {
		t.Errorf("after the removal, the browser goes to %s", to)
	}
}

package actions

import (
	"bytes"
	"encoding/json"
	"io"
	"mime/multipart"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/skep/skep/internal/ui/model"
)

// upload sends the form of an action with a file and these fields changed. Without a file's name, none is chosen.
func (p *page) upload(path, name, data string, fields ...string) *httptest.ResponseRecorder {
	form := formOf(p.get(path))
	for i := 0; i < len(fields); i += 2 {
		form.Set(fields[i], fields[i+1])
	}
	var body bytes.Buffer
	parts := multipart.NewWriter(&body) // writes to a buffer do not fail
	for key := range form {
		_ = parts.WriteField(key, form.Get(key))
	}
	file, _ := parts.CreateFormFile("file", name)
	_, _ = io.WriteString(file, data)
	_ = parts.Close()
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, path, &body)
	r.Header.Set("Content-Type", parts.FormDataContentType())
	p.ServeHTTP(w, r)
	return w
}

func wantContent(t *testing.T, p *page, w *httptest.ResponseRecorder, name, stack, data string) {
	t.Helper()
	var spec swarm.SecretSpec
	err := json.Unmarshal(p.docker.body, &spec)
	if err != nil || w.Code != http.StatusSeeOther {
		t.Fatalf("answer is %d, %v:\n%s", w.Code, err, w.Body)
	}
	if spec.Name != name || spec.Labels[stackLabel] != stack || string(spec.Data) != data {
		t.Errorf("the spec is %+v with %.50q", spec.Annotations, spec.Data)
	}
}

func TestCreate_storesExactBytes(t *testing.T) {
	for _, kind := range []contentKind{secretKind, configKind} {
		p, path := newPage(t, skepView(), objects(), false), "/actions/"+string(kind)+"/new/create"
		wantContent(t, p, p.upload(path, "", "", "name", "a", "text", "\r\n x\r\ny "), "a", "", "\n x\ny ")
		const binary = "\xff\x00\r\n"
		wantContent(t, p, p.upload(path, "f", binary, "name", "a", "stack", "shop"), "shop_a", "shop", binary)
		breaks := kind.limit() - 1
		w := p.upload(path, "", "", "name", "shop_a", "stack", "shop", "text", strings.Repeat("\r\n", breaks))
		wantContent(t, p, w, "shop_a", "shop", strings.Repeat("\n", breaks))
		if want := "POST /" + string(kind) + "s/create?"; p.docker.calls[0] != want {
			t.Errorf("requests are %q", p.docker.calls)
		}
	}
}

func TestCreate_refusesAndNeverReturnsTheSecret(t *testing.T) {
	const path, value = "/actions/secret/new/create", "s3cret"
	p := newPage(t, skepView(), objects(), false)
	for problem, w := range map[string]*httptest.ResponseRecorder{
		"needs a name":           p.upload(path, "", "", "text", value),
		"a secret key already":   p.upload(path, "f", value, "name", "key"),
		"cannot be empty":        p.upload(path, "f", "", "name", "a"),
		"both a text and a file": p.upload(path, "f", value, "name", "a", "text", value),
		"smaller than 512000":    p.upload(path, "f", strings.Repeat("x", 512000), "name", "a"),
		"larger than 4MiB":       p.upload(path, "f", strings.Repeat(value, 1<<20), "name", "a"),
	} {
		wantNothingDone(t, p, w, http.StatusBadRequest, problem)
		wantNoText(t, w, value)
	}
	wantNoText(t, p.upload(path, "", "", "name", "a", "text", value, "state", "old", "base", "old"), value)
	p.docker.refuse = "no quorum"
	w := p.upload(path, "", "", "name", "kept", "text", value)
	wantText(t, w, "no quorum", "kept")
	wantNoText(t, w, value)
}

func TestCreate_needsOneOfADeployersStacks(t *testing.T) {
	const path = "/actions/config/new/create"
	p := newPage(t, asDeployer(skepView()), objects(), false)
	if page := p.get(path + "?stack=blog").Body.String(); !strings.Contains(page, `<option value="blog" selected>`) {
		t.Errorf("the page is\n%s", page)
	}
	for _, stack := range []string{"", "bank"} {
		w := p.upload(path, "f", "x", "name", "a", "stack", stack)
		wantNothingDone(t, p, w, http.StatusBadRequest, "choose one of your stacks: shop and blog")
	}
	wantContent(t, p, p.upload(path, "f", "x", "name", "a", "stack", "blog"), "blog_a", "blog", "x")
}

func contentPage(t *testing.T, view *model.View, version uint64, data string) *page {
	c := swarm.Config{ID: "sec1", Spec: swarm.ConfigSpec{Data: []byte(data)}}
	c.Version.Index, c.Spec.Name, c.Spec.Labels = version, "key", map[string]string{stackLabel: "shop"}
	view.Configs = view.Secrets
	return newPage(t, view, map[string]any{"/secrets/sec1": c, "/configs/sec1": c}, false)
}

func TestChange_namesWhatRestarts(t *testing.T) {
	const path = "/actions/secret/key/content"
	view := skepView()
	view.Service("web").Secrets = []string{"key"}
	view.Services = append(view.Services, &model.Service{Name: "dump", Mode: "global-job", Secrets: []string{"key"}})
	p := contentPage(t, view, 5, "s3cret")
	wantText(t, p.get(path), "the tasks of web are replaced", "The next run of dump")
	wantNoText(t, p.get(path), "s3cret")
	wantText(t, p.get("/actions/config/key/content"), "No service uses it")

	newer := contentPage(t, view, 6, "")
	w := newer.upload(path, "", "", "text", "next-value", "state", formOf(p.get(path)).Get("state"))
	wantNothingDone(t, newer, w, http.StatusConflict, "This has changed")
	wantNoText(t, w, "next-value")

	wantContent(t, p, p.upload(path, "", "", "text", "new"), "key", "shop", "new")
	if !slices.Equal(p.docker.calls, []string{"POST /secrets/sec1/update?version=5"}) {
		t.Errorf("requests are %q", p.docker.calls)
	}
	view.Server = "Docker 29"
	wantRefusals(t, contentPage(t, view, 5, ""), map[string]string{"secret/key/content": "cannot change the content"})
}

func TestChange_editsAConfigOnlyIfItsBytesSurvive(t *testing.T) {
	const path, text = "/actions/config/key/content", "\n\t<a> &amp; é\n"
	p := contentPage(t, skepView(), 5, text)
	wantContent(t, p, p.upload(path, "", ""), "key", "shop", text)
	wantContent(t, p, p.upload(path, "f", "a\r\n"), "key", "shop", "a\r\n")
	p = contentPage(t, skepView(), 5, "a\r\n")
	wantNothingDone(t, p, p.upload(path, "", ""), http.StatusBadRequest, "not shown for editing", "cannot be empty")
}

func TestDialogs_refuseADeployerAServiceWithMoreThanItsRole(t *testing.T) {
	statuses := map[mount.Type]int{mount.TypeVolume: http.StatusOK, mount.TypeBind: http.StatusForbidden}
	for kind, status := range statuses {
		view := asDeployer(skepView())
		view.Networks[0].Stack, view.Networks[0].Driver = "shop", "overlay"
		p := newPage(t, view, withWeb(func(s *swarm.ServiceSpec) {
			s.Name, s.Labels = "shop_web", map[string]string{stackLabel: "shop"}
			s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "net1"}}
			c := s.TaskTemplate.ContainerSpec
			c.Mounts = []mount.Mount{{Type: kind, Source: "shop_data", Target: "/data"}}
			file := &swarm.SecretReferenceFileTarget{Name: "key"}
			c.Secrets = []*swarm.SecretReference{{SecretID: "sec1", SecretName: "key", File: file}}
		}), false)
		for _, action := range []string{"scale", "remove", "environment"} {
			if w := p.get("/actions/service/web1/" + action); w.Code != status {
				t.Errorf("%s with a %s: answer is %d:\n%s", action, kind, w.Code, w.Body)
			}
		}
	}
}

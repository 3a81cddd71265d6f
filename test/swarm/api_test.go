//go:build linux

package swarm_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skep/skep/internal/lab"
	"github.com/skep/skep/internal/lab/labtest"
)

// TestNewestAPI compares the answers of skep daemon and skep manage with those of Docker Engine 29. Then an older
// engine joins.
func TestNewestAPI(t *testing.T) {
	s := newClusterWith(t, 2, lab.Config{Dockerd: labtest.Engine(t, "29")}, image)
	mgr, worker := s.newNode(t, 1), s.newNode(t, 2)
	daemon, engine := apiAt(t, mgr.host), apiAt(t, worker.socket)

	worker.engine("swarm", "init", "--advertise-addr", worker.addr).ok(t)
	dockers := overlayAndSwap(engine)
	worker.engine("swarm", "leave", "--force").ok(t)
	began := time.Now()
	mgr.docker("swarm", "init", "--advertise-addr", mgr.addr).ok(t)
	worker.join(t, mgr, "worker")
	if got := overlayAndSwap(daemon); got != dockers {
		t.Errorf("got %s, but Docker's swarm mode has %s", got, dockers)
	}
	daemon.await("/system/df", `"Name":"`+worker.name+`"`)
	daemon.await("/version", `"ApiVersion":"1.56"`)

	mgr.docker("network", "create", worker.name+"/near").ok(t)
	daemon.want("POST /v1.56/containers/create?name=one", `{"Image":"`+image+`","Cmd":["tiny","sleep"],
		"HostConfig":{"Umask":63,"Annotations":{"a":"b"},"NetworkMode":"near","Binds":["data:/data"]}}`, 201, "")
	daemon.want("POST /v1.56/containers/one/start", "", 204, "")
	engine.want("GET /containers/one/json", "", 200, `"Umask":63`)

	socket := filepath.Join(s.Dir, "manage.sock")
	s.Spawn(t, lab.Hub, "manage", s.Exe,
		"manage", "-H", "unix://"+socket, "--state-dir", t.TempDir(), "nodes://"+mgr.addr+":2375,"+worker.addr+":2375")
	images := len(strings.Fields(worker.engine("images", "-q").ok(t))) // on each engine
	for _, skep := range []apiClient{daemon, apiAt(t, socket)} {
		skep.await("/version", `"ApiVersion":"1.56"`)
		compareAnswers(skep, engine, began)
		skep.want("GET /system/df?type=image&verbose=1", "", 200, fmt.Sprintf(`"TotalCount":%d,`, 2*images))
		platforms := url.Values{"platform": slices.Repeat([]string{`{"os":"linux","architecture":"` + runtime.GOARCH + `"}`}, 2)}
		archive := skep.want("GET /v1.52/images/"+image+"/get?"+platforms.Encode(), "", 200, "index.json")
		skep.want("POST /v1.52/images/load?"+platforms.Encode(), archive, 200, "Loaded image")
	}
	daemon.want("POST /volumes/create", `{"Name":"v","Driver":"nope"}`, 404, "nope")

	s.withEngine(t, labtest.Engine(t, "20.10"), func(l *lab.Lab) error { return l.Up(t.Context(), 3) })
	s.Grow(t)
	old := s.newNode(t, 3)
	old.join(t, mgr, "worker")
	daemon.await("/version", `"ApiVersion":"1.41"`)
	onOld := `{"Image":"` + image + `","Cmd":["tiny","sleep"],"Env":["constraint:node==` + old.name + `"],"HostConfig":`
	daemon.want("POST /v1.56/containers/create", onOld+`{"Umask":0}}`, 503, "API 1.56, which Umask needs")
	daemon.want("POST /v1.56/containers/create?name=two", onOld+`{"NetworkMode":"wide"}}`, 201, "")
	daemon.want("POST /v1.56/containers/two/start", "", 204, "")
	daemon.want("GET /v1.56/containers/one/json", "", 200, `"Umask":63`)
	daemon.want("GET /v1.56/networks/wide", "", 200, `"Name":"two"`)
	daemon.want("GET /v1.56/networks/wide", "", 200, `"IPsInUse":5`) // three reserved, the service, the container
	daemon.want("GET /networks/wide?scope=local", "", 404, "")
	for _, path := range []string{"/system/df", "/containers/two/json"} {
		daemon.want("GET /v1.56"+path, "", 400, "needs API 1.52, but the engine of "+old.name)
		daemon.want("GET /v1.51"+path, "", 200, "")
	}
}

// overlayAndSwap creates a network and a service without tasks, and returns what API 1.52 has added to them.
func overlayAndSwap(c apiClient) string {
	c.want("POST /networks/create", `{"Name":"wide","Driver":"overlay","Attachable":true,"IPAM":{"Config":[
		{"Subnet":"10.7.0.0/24","IPRange":"10.7.0.0/25"}]}}`, 201, "")
	c.want("POST /v1.52/services/create", `{"Name":"web","Mode":{"Replicated":{"Replicas":0}},"TaskTemplate":{
		"ContainerSpec":{"Image":"`+image+`"},"Networks":[{"Target":"wide"}],
		"Resources":{"Limits":{"MemoryBytes":33554432},"SwapBytes":1048576,"MemorySwappiness":7}}}`, 201, "")
	c.await("/services/web", `"Addr":"10.7.0.`)
	c.want("GET /networks/wide?scope=local", "", 404, "")
	var got struct {
		Status any
		Spec   struct{ TaskTemplate struct{ Resources any } }
	}
	for _, path := range []string{"/v1.52/networks/wide", "/v1.52/services/web"} {
		if err := labtest.Get(c.socket, path, &got); err != nil {
			c.t.Fatal(err)
		}
	}
	return fmt.Sprint(got)
}

// compareAnswers checks that skep and an engine answer with the same status, content type and fields.
func compareAnswers(skep, engine apiClient, since time.Time) {
	events := fmt.Sprintf("/events?since=%d&until=%d&%s", since.Unix(), time.Now().Unix()+1, labtest.Filters("container=one"))
	compare := func(path string) {
		got, want := skep.shape(path), engine.shape(path)
		both := func(field string) bool { return got[field] && want[field] }
		if !maps.Equal(got, want) {
			skep.t.Errorf("%s at %s: only skep has %q, only the engine %q", path, skep.socket,
				slices.DeleteFunc(slices.Sorted(maps.Keys(got)), both), slices.DeleteFunc(slices.Sorted(maps.Keys(want)), both))
		}
	}
	for _, version := range []string{"/v1.51", "/v1.52", "/v1.56", "/v1.57", ""} {
		for _, path := range []string{
			events, "/system/df", "/system/df?verbose=1", "/system/df?type=volume",
			"/containers/json?" + labtest.Filters("annotation=a=b"), "/containers/json?" + labtest.Filters("annotation=a=c"),
			"/containers/one/json", "/containers/one/stats?stream=0&one-shot=1",
			"/images/json", "/images/json?manifests=1&identity=1", "/images/" + image + "/json",
			"/images/" + image + "/attestations", "/networks?" + labtest.Filters("name=near"),
			"/networks/near", "/networks/near?scope=local", "/networks/near?scope=swarm", "/networks/near?scope=global",
		} {
			compare(version + path)
		}
	}
	for _, accept := range []string{"*/*", "application/x-ndjson", "application/jsonl;q=0.5, application/json-seq"} {
		skep.accept, engine.accept = accept, accept
		compare(events)
	}
}

// apiClient sends requests to the Docker API at a unix socket.
type apiClient struct {
	t              *testing.T
	socket, accept string
}

func apiAt(t *testing.T, host string) apiClient {
	return apiClient{t: t, socket: strings.TrimPrefix(host, "unix://")}
}

// send sends a request such as "GET /info".
func (c apiClient) send(request, body string) (status int, contentType, answer string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), commandTimeout)
	defer cancel()
	method, path, _ := strings.Cut(request, " ")
	req, err := http.NewRequestWithContext(ctx, method, "http://docker"+path, strings.NewReader(body))
	if err != nil {
		c.t.Fatal(err)
	}
	req.Header = http.Header{"Content-Type": {"application/json"}, "Accept": {c.accept}}
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", c.socket)
	}
	resp, err := (&http.Transport{DisableKeepAlives: true, DialContext: dial}).RoundTrip(req)
	if err != nil {
		c.t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		c.t.Fatal(err)
	}
	return resp.StatusCode, resp.Header.Get("Content-Type"), string(text)
}

// want returns the answer to a request, which must have this status and contain part.
func (c apiClient) want(request, body string, status int, part string) string {
	c.t.Helper()
	got, _, answer := c.send(request, body)
	if got != status || !strings.Contains(answer, part) {
		c.t.Errorf("%s at %s: got %d %.1500s, want %d with %s", request, c.socket, got, answer, status, part)
	}
	return answer
}

// await waits until the answer at a path contains part.
func (c apiClient) await(path, part string) {
	c.t.Helper()
	eventually(c.t, func() error {
		var answer json.RawMessage
		if err := labtest.Get(c.socket, path, &answer); err != nil || strings.Contains(string(answer), part) {
			return err
		}
		return fmt.Errorf("%s lacks %s: %s", path, part, answer)
	})
}

// shape returns the status, the content type and the paths of all fields of an answer, without those about nodes.
func (c apiClient) shape(path string) map[string]bool {
	status, contentType, answer := c.send("GET "+path, "")
	answer, isSequence := strings.CutPrefix(answer, "\x1e")
	shape := map[string]bool{fmt.Sprint(status, " ", contentType, " ", isSequence): true}
	var walk func(at string, value any)
	walk = func(at string, value any) {
		shape[at] = true
		switch value := value.(type) {
		case []any:
			for _, element := range value {
				if _, isObject := element.(map[string]any); isObject {
					walk(at+"[]", element)
				}
			}
		case map[string]any:
			for key, member := range value {
				// Reclaimable is left out if it is zero, which differs from engine to engine.
				if !strings.HasPrefix(strings.ToLower(key), "node") && key != "Reclaimable" {
					walk(at+"."+key, member)
				}
			}
		}
	}
	var first any
	if err := json.NewDecoder(strings.NewReader(answer)).Decode(&first); err != nil {
		c.t.Errorf("%s at %s: %v", path, c.socket, err)
	}
	walk("", first)
	return shape
}

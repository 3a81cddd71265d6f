package engineinfo

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/skep/skep/internal/docker/engine"
)

func describerOf(t *testing.T, server *httptest.Server) *Describer {
	t.Helper()
	describer, err := New(server.Listener.Addr().String(), engine.NetworkDial())
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() { describer.Run(t.Context()) })
	t.Cleanup(running.Wait)
	return describer
}

func TestDescription_hasTheGPUsOfCDIFiles(t *testing.T) {
	cdi := func(ids ...string) string {
		return `{"DiscoveredDevices":[{"Source":"cdi","ID":"` + strings.Join(ids, `"},{"Source":"cdi","ID":"`) + `"}]}`
	}
	for _, test := range []struct{ info, want string }{
		{`{"DiscoveredDevices":[{"Source":"cdi","ID":"nvidia.com/gpu=1"},{"Source":"cdi","ID":"nvidia.com/gpu=0"},{"Source":"cdi","ID":"nvidia.com/gpu=GPU-45c"},
			{"Source":"cdi","ID":"nvidia.com/gpu=all"},{"Source":"cdi","ID":"a.com/nic=0"}]}`, "gpu=nvidia.com/gpu=0 gpu=nvidia.com/gpu=1"},
		{`{"DiscoveredDevices":[{"Source":"cdi","ID":"amd.com/gpu=card1"}]}`, "gpu=amd.com/gpu=card1"},
		{`{"DiscoveredDevices":[{"Source":"cdi","ID":"nvidia.com/gpu=0"}],"GenericResources":[{"NamedResourceSpec":{"Kind":"NVIDIA-GPU","Value":"GPU-45c"}}]}`, "NVIDIA-GPU=GPU-45c"},
		{cdi("nvidia.com/gpu=all"), "gpu=nvidia.com/gpu=all"},
		{cdi("nvidia.com/gpu=all", "nvidia.com/gpu=GPU-45c"), "gpu=nvidia.com/gpu=GPU-45c"},
		{cdi("amd.com/gpu=0", "nvidia.com/gpu=0", "intel.com/gpu=card1"), "gpu=nvidia.com/gpu=0"},
		{cdi("amd.com/gpu=0", "nvidia.com/gpu=all"), "gpu=nvidia.com/gpu=all"},
		{cdi("a.com/gpu=0", "amd.com/gpu=card1"), "gpu=amd.com/gpu=card1"},
		{cdi("b.com/gpu=0", "a.com/gpu=1", "a.com/gpu="), "gpu=a.com/gpu=1"},
		{`{}`, ""},
	} {
		var info engineInfo
		if err := json.Unmarshal([]byte(test.info), &info); err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, r := range info.description(nil).GetResources().GetGeneric() {
			got = append(got, r.GetNamedResourceSpec().GetKind()+"="+r.GetNamedResourceSpec().GetValue())
		}
		if strings.Join(got, " ") != test.want {
			t.Errorf("%s:\n got %q\nwant %q", test.info, got, test.want)
		}
	}
}

func TestDescriber_remembersAnEngineThatIsDown(t *testing.T) {
	up := false
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if !up {
			w.WriteHeader(http.StatusInternalServerError)
			return
		}
		_, _ = w.Write([]byte(`{"Name":"n1","OSType":"linux","Architecture":"x86_64","NCPU":2,"MemTotal":1024,"ServerVersion":"20.10.24",
			"Labels":["rack=a","ssd"],"Plugins":{"Volume":["local"],"Network":["macvlan","overlay","skep","bridge"],"Authorization":null,"Log":["syslog"]},
			"GenericResources":[{"NamedResourceSpec":{"Kind":"gpu","Value":"u1"}},{"DiscreteResourceSpec":{"Kind":"ssd","Value":3}}],"New":{"a":1}}`))
	}))
	defer server.Close()
	describer := describerOf(t, server)
	bare, err := describer.Describe(t.Context())
	if err != nil || bare.GetHostname() == "" || bare.GetPlatform().GetOs() != "linux" {
		t.Errorf("description without a reachable engine: got %v, %v", bare, err)
	}
	up = true
	d, err := describer.Describe(t.Context())
	if err != nil || d.GetHostname() != "n1" || d.GetResources().GetNanoCpus() != 2e9 || d.GetEngine().GetLabels()["rack"] != "a" || len(d.GetResources().GetGeneric()) != 2 {
		t.Errorf("%v, %v", d, err)
	}
	var names []string
	for _, p := range d.GetEngine().GetPlugins() {
		names = append(names, p.GetType()+"/"+p.GetName())
	}
	// Without overlay, which would attract tasks on networks of stock engines, and without skep, which the node adds itself.
	if want := []string{"Log/syslog", "Network/bridge", "Network/macvlan", "Volume/local"}; !slices.Equal(names, want) {
		t.Errorf("plugins %v, want %v", names, want)
	}
	up = false
	if again, _ := describer.Describe(t.Context()); again.GetHostname() != "n1" {
		t.Errorf("description after the engine went down: got %v, want the previous one", again)
	}
}

func TestDescriber_listsEnabledPluginsForVolumesAndLogs(t *testing.T) {
	plugin := func(name string, enabled bool, types string) string {
		return fmt.Sprintf(`{"Name":%q,"Enabled":%t,"Config":{"Interface":{"Types":[%s]}}}`, name, enabled, types)
	}
	const volume, log = `"docker.volumedriver/1.0"`, `"docker.logdriver/1.0"`
	var plugins atomic.Value
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch list := plugins.Load(); {
		case r.URL.Path == "/info":
			_, _ = fmt.Fprint(w, `{"Name":"n1","Plugins":{"Volume":["local"]}}`)
		case list == "denied":
			w.WriteHeader(http.StatusForbidden)
		default:
			_, _ = fmt.Fprintf(w, "[%s]", list)
		}
	}))
	defer server.Close()
	describer := describerOf(t, server)
	for _, step := range []struct{ plugins, want string }{
		{"denied", "Volume/local"},
		{plugin("a/b:2", true, volume+","+log), "Log/a/b:2 Volume/a/b:2 Volume/local"},
		{plugin("loki:latest", true, `"docker.LogDriver/1.0"`), "Log/loki:latest Volume/local"},
		{"denied", "Log/loki:latest Volume/local"},
		{plugin("loki:latest", false, log) + "," + plugin("x:1", true, `"docker.authz/1.0"`), "Volume/local"},
	} {
		plugins.Store(step.plugins)
		d, err := describer.Describe(t.Context())
		var names []string
		for _, p := range d.GetEngine().GetPlugins() {
			names = append(names, p.GetType()+"/"+p.GetName())
		}
		if got := strings.Join(names, " "); got != step.want || err != nil {
			t.Errorf("%s: got %q, %v; want %q", step.plugins, got, err, step.want)
		}
	}
}

func TestDescriber_refusesAnEngineThatIsTooOld(t *testing.T) {
	answer := `{"Version":"19.03.15","ApiVersion":"1.40"}`
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte(answer)) }))
	describer := describerOf(t, server)
	if err := describer.CheckVersion(t.Context()); err == nil || !strings.Contains(err.Error(), "this machine's engine: its version 19.03.15 (API 1.40) is too old") {
		t.Errorf("engine 19.03: got error %v, want that it is too old", err)
	}
	answer = `{"Version":"20.10.24+dfsg1","ApiVersion":"1.41"}`
	if err := describer.CheckVersion(t.Context()); err != nil {
		t.Errorf("engine 20.10, the oldest supported version: %v", err)
	}
	server.Close()
	if err := describer.CheckVersion(t.Context()); err != nil {
		t.Errorf("an unreachable engine: %v", err)
	}
}

func TestDescriber_refusesPodman(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte(`{"Version":"5.8.2","ApiVersion":"1.44","Components":[{"Name":"Podman Engine"}]}`))
	}))
	defer server.Close()
	err := describerOf(t, server).CheckVersion(t.Context())
	if err == nil || !strings.Contains(err.Error(), "is Podman 5.8.2, which skep daemon does not support") {
		t.Errorf("got error %v", err)
	}
}

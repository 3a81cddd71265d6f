package containers_test

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"github.com/google/go-cmp/cmp"

	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/clustertest"
	"github.com/skep/skep/internal/multiengine/containers"
	"github.com/skep/skep/internal/multiengine/create"
	"github.com/skep/skep/internal/testing/enginetest"
)

// newShop starts two engines with various containers. By age, newest first: job, web, old,
// cache, made.
func newShop(t *testing.T) *multiengine.Cluster {
	t.Helper()
	engines := enginetest.StartMany(t, 2)
	for i, e := range engines {
		e.AddImage(enginetest.Image{ID: "sha256:" + clustertest.ID("ba5e"), Tags: []string{"base:1"}})
		e.AddImage(enginetest.Image{ID: "sha256:" + clustertest.ID("1a7e"), ParentID: "sha256:" + clustertest.ID("ba5e")})
		code := enginetest.Image{ID: "sha256:" + clustertest.ID("c0de"), Tags: []string{"code:latest", "reg.example/code:2"}}
		if i == 1 { // the engine that built the image; engines that pulled it don't know its parent
			code.ParentID = "sha256:" + clustertest.ID("1a7e")
		}
		e.AddImage(code)
	}
	engines[1].AddImage(enginetest.Image{ID: "sha256:" + clustertest.ID("0dd"), ParentID: "sha256:" + clustertest.ID("0dd"), Tags: []string{"odd:1"}})
	container := func(id, name string, created int, image, state, list, inspect string) clustertest.RawContainer {
		return clustertest.RawContainer{
			fmt.Sprintf(`{"Id":%q,"Names":["/%s"],"Created":%d,"ImageID":"sha256:%s","State":%q%s}`, clustertest.ID(id), name, created, clustertest.ID(image), state, list),
			fmt.Sprintf(`{"Name":"/%s",%s}`, name, inspect),
		}
	}
	clustertest.ServeRaw(engines[0],
		container("aaa1", "web", 1700000040, "c0de", "running",
			`,"Ports":[{"IP":"0.0.0.0","PrivatePort":80,"PublicPort":8080,"Type":"tcp"},{"PrivatePort":443,"Type":"tcp"}],
			"NetworkSettings":{"Networks":{"front":{"NetworkID":"f00d"}}},"Mounts":[{"Type":"volume","Name":"data","Source":"/v","Destination":"/srv"}]`,
			`"State":{"Status":"running","Running":true,"StartedAt":"2023-11-14T00:00:00Z","Health":{"Status":"healthy"}},
			"Config":{"Labels":{"env":"prod","tier":"web"},"ExposedPorts":{"80/tcp":{},"443/tcp":{},"53/udp":{}}},"HostConfig":{"Isolation":"default"}`),
		container("aaa2", "old", 1700000030, "ba5e", "exited", "",
			`"State":{"Status":"exited","ExitCode":3,"StartedAt":"2023-11-14T00:00:00Z","FinishedAt":"2023-11-14T01:00:00Z"},"Config":{"Labels":{"env":"test"}}`),
		container("aaa3", "made", 1700000010, "ba5e", "created", "", `"State":{"Status":"created"},"Config":{"Labels":{"env":"prod"}}`),
	)
	clustertest.ServeRaw(engines[1],
		container("bbb1", "cache", 1700000020, "0dd", "paused",
			`,"Ports":[{"IP":"::","PrivatePort":53,"PublicPort":5353,"Type":"udp"}],"Mounts":[{"Type":"bind","Source":"/host/dir","Destination":"/cache"}],
			"NetworkSettings":{"Networks":{"back":{"NetworkID":"beef"}}}`,
			`"State":{"Status":"paused","Running":true,"Paused":true,"StartedAt":"2023-11-14T00:00:00Z","Health":{"Status":"starting"}},"Config":{"Labels":{"env":"prod","com.docker.swarm.task":""}}`),
		container("bbb2", "job", 1700000050, "c0de", "restarting", "",
			`"State":{"Status":"restarting","Running":true,"Restarting":true,"ExitCode":1,"StartedAt":"2023-11-14T00:00:00Z","FinishedAt":"2023-11-14T01:00:00Z","Health":{"Status":"unhealthy"}},"Config":{}`),
	)
	return enginetest.Cluster(t, multiengine.Config{}, engines...)
}

func TestList_filters(t *testing.T) {
	c := newShop(t)
	for _, tc := range []struct {
		name    string
		o       containers.ListOptions
		filters []string
		want    string
	}{
		{name: "what runs", want: "job web cache"},
		{name: "all", o: containers.ListOptions{All: true}, want: "job web old cache made"},
		{name: "the last two, running or not", o: containers.ListOptions{Limit: 2}, want: "job web"},
		{name: "the last three, running or not", o: containers.ListOptions{Limit: 3}, want: "job web old"},
		{name: "no limit is none", o: containers.ListOptions{Limit: -1}, want: "job web cache"},
		{name: "before", o: containers.ListOptions{Before: "web"}, want: "old cache made"},
		{name: "before, limited", o: containers.ListOptions{Before: "web", Limit: 1}, want: "old"},
		{name: "since", o: containers.ListOptions{Since: "old"}, want: "job web"},
		{name: "before and since", o: containers.ListOptions{Before: "web", Since: "made"}, want: "old cache"},
		{name: "before the oldest", o: containers.ListOptions{Before: "made"}, want: ""},
		{name: "since the newest", o: containers.ListOptions{Since: "job"}, want: ""},
		{name: "before as a filter shows what runs", filters: []string{"before=web"}, want: "cache"},
		{name: "since as a filter", filters: []string{"since=n1/old"}, want: "job web"},
		{name: "a status implies all", filters: []string{"status=exited"}, want: "old"},
		{name: "two statuses", filters: []string{"status=created", "status=running"}, want: "web made"},
		{name: "paused", filters: []string{"status=paused"}, want: "cache"},
		{name: "restarting", filters: []string{"status=restarting"}, want: "job"},
		{name: "an exit code of those that run is none", filters: []string{"exited=1"}, o: containers.ListOptions{All: true}, want: ""},
		{name: "an exit code", filters: []string{"exited=3"}, o: containers.ListOptions{All: true}, want: "old"},
		{name: "what never ran has no exit code", filters: []string{"exited=0"}, o: containers.ListOptions{All: true}, want: ""},
		{name: "healthy", filters: []string{"health=healthy"}, want: "web"},
		{name: "two healths", filters: []string{"health=starting", "health=unhealthy"}, want: "job cache"},
		{name: "no health", filters: []string{"health=none"}, o: containers.ListOptions{All: true}, want: "old made"},
		{name: "a part of the name", filters: []string{"name=o"}, o: containers.ListOptions{All: true}, want: "job old"},
		{name: "a name by expression", filters: []string{"name=^(web|old)$"}, o: containers.ListOptions{All: true}, want: "web old"},
		{name: "a name with its slash", filters: []string{"name=^/web$"}, want: "web"},
		{name: "a name with its node", filters: []string{"name=^n1/web$"}, want: "web"},
		{name: "a node is no part of the name", filters: []string{"name=n1"}, want: ""},
		{name: "two names with their nodes", filters: []string{"name=n1/web", "name=n2/job", "name=n2"}, want: "job web"},
		{name: "a name of nobody", filters: []string{"name=nobody"}, o: containers.ListOptions{All: true}, want: ""},
		{name: "an ID", filters: []string{"id=" + clustertest.ID("bbb2")}, want: "job"},
		{name: "the beginning of an ID", filters: []string{"id=aaa2"}, o: containers.ListOptions{All: true}, want: "old"},
		{name: "the beginning of several IDs", filters: []string{"id=aaa"}, o: containers.ListOptions{All: true}, want: ""},
		{name: "the middle of an ID", filters: []string{"id=aa1"}, want: ""},
		{name: "a label", filters: []string{"label=tier"}, want: "web"},
		{name: "a label's value", filters: []string{"label=env=prod"}, o: containers.ListOptions{All: true}, want: "web cache made"},
		{name: "two labels, both", filters: []string{"label=env=prod", "label=tier=web"}, o: containers.ListOptions{All: true}, want: "web"},
		{name: "a node", filters: []string{"node=n2"}, want: "job cache"},
		{name: "a node by ID", filters: []string{"node=ID-n1"}, want: "web"},
		{name: "two nodes", filters: []string{"node=n1", "node=n2"}, want: "job web cache"},
		{name: "a node that is none", filters: []string{"node=n7"}, want: ""},
		{name: "tasks", filters: []string{"is-task=true"}, want: "cache"},
		{name: "no tasks", filters: []string{"is-task=0"}, want: "job web"},
		{name: "an ancestor", filters: []string{"ancestor=base:1"}, o: containers.ListOptions{All: true}, want: "job web old made"},
		{name: "its own image", filters: []string{"ancestor=code"}, want: "job web"},
		{name: "an image by another of its names", filters: []string{"ancestor=reg.example/code:2"}, want: "job web"},
		{name: "an image by the beginning of its ID", filters: []string{"ancestor=0dd000"}, want: "cache"},
		{name: "two ancestors, either", filters: []string{"ancestor=odd:1", "ancestor=code"}, want: "job web cache"},
		{name: "an image that is none", filters: []string{"ancestor=none"}, o: containers.ListOptions{All: true}, want: ""},
		{name: "a published port", filters: []string{"publish=8080"}, want: "web"},
		{name: "a range of published ports", filters: []string{"publish=8000-8100/tcp"}, want: "web"},
		{name: "a published port of the other protocol", filters: []string{"publish=5353"}, want: ""},
		{name: "a published port of UDP", filters: []string{"publish=5353/udp"}, want: "cache"},
		{name: "a port that is exposed is not published", filters: []string{"publish=443"}, want: ""},
		{name: "an exposed port", filters: []string{"expose=443"}, want: "web"},
		{name: "a published port or an exposed one", filters: []string{"publish=5353/udp", "expose=443"}, want: "web cache"},
		{name: "a range of exposed ports", filters: []string{"expose=50-60/udp"}, want: "web"},
		{name: "a network", filters: []string{"network=front"}, want: "web"},
		{name: "a network by the beginning of its ID", filters: []string{"network=be"}, want: "cache"},
		{name: "a network with its node", filters: []string{"network=n2/back"}, want: "cache"},
		{name: "a network with another node", filters: []string{"network=n1/back"}, want: ""},
		{name: "a volume", filters: []string{"volume=data"}, want: "web"},
		{name: "a volume by where it is", filters: []string{"volume=/srv"}, want: "web"},
		{name: "a path of the host", filters: []string{"volume=/host/dir"}, want: "cache"},
		{name: "a volume's own path is none of the host", filters: []string{"volume=/v"}, want: ""},
		{name: "isolation", filters: []string{"isolation=default"}, want: "web"},
		{name: "many at once", filters: []string{"node=n1", "label=env=prod", "status=created", "ancestor=base:1"}, want: "made"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			tc.o.Filters = apifilter.New(tc.filters...)
			if diff := cmp.Diff(tc.want, clustertest.ListNames(t, c, tc.o)); diff != "" {
				t.Error(diff)
			}
		})
	}
}

func TestList_rejectsInvalidFilters(t *testing.T) {
	c := newShop(t)
	for _, tc := range []struct {
		name, filter string
		o            containers.ListOptions
		want         string
		is           func(error) bool
	}{
		{"a filter that is none", "color=red", containers.ListOptions{}, "invalid filter 'color'", errdefs.IsInvalidArgument},
		{"a status that is none", "status=up", containers.ListOptions{}, "invalid filter 'status=up': use one of paused", errdefs.IsInvalidArgument},
		{"a health that is none", "health=fine", containers.ListOptions{}, "invalid filter 'health=fine'", errdefs.IsInvalidArgument},
		{"an exit code that is none", "exited=x", containers.ListOptions{}, "invalid filter 'exited=x': give an exit code", errdefs.IsInvalidArgument},
		{"a truth that is none", "is-task=perhaps", containers.ListOptions{}, "invalid filter 'is-task", errdefs.IsInvalidArgument},
		{"a port that is none", "publish=http", containers.ListOptions{}, "invalid filter 'publish=http': write PORT[-PORT][/PROTOCOL]", errdefs.IsInvalidArgument},
		{"a range that goes down", "expose=90-80", containers.ListOptions{}, "invalid filter 'expose=90-80'", errdefs.IsInvalidArgument},
		{"before nobody", "", containers.ListOptions{Before: "nobody"}, "No such container: nobody", errdefs.IsNotFound},
		{"since nobody", "since=nobody", containers.ListOptions{}, "No such container: nobody", errdefs.IsNotFound},
		{"before many", "before=aaa", containers.ListOptions{}, "container aaa is ambiguous", errdefs.IsInvalidArgument},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if tc.filter != "" {
				tc.o.Filters = apifilter.New(tc.filter)
			}
			_, err := clustertest.ListJSON(c, tc.o)
			if err == nil || !strings.HasPrefix(err.Error(), tc.want) || !tc.is(err) {
				t.Errorf("error %v", err)
			}
		})
	}
}

func TestList_ofNothing(t *testing.T) {
	c := enginetest.Cluster(t, multiengine.Config{})
	if body, err := clustertest.ListJSON(c, containers.ListOptions{All: true}); err != nil || string(body) != "[]\n" {
		t.Errorf("%s, %v", body, err)
	}
}

func TestList_keepsTheEnginesEntryExceptForOverriddenFields(t *testing.T) {
	e := enginetest.Start(t, enginetest.Config{Name: "n1", IP: "10.1.2.3"})
	clustertest.ServeRaw(e, clustertest.RawContainer{
		`{"Id":"c1","Names":["/other/alias","/web"],"Image":"a<b>","Created":1700000000,"State":"running","Status":"Up 5 years",` +
			`"Labels":{"listed":"1"},"Later":{"x":12345678901234567890,"y":1.50},"SizeRw":18446744073709551615,` +
			`"Ports":[{"IP":"0.0.0.0","PrivatePort":80,"PublicPort":8080,"Type":"tcp"},{"IP":"::","PrivatePort":80,"PublicPort":8080,"Type":"tcp"},` +
			`{"PrivatePort":443,"Type":"tcp"},{"IP":"127.0.0.1","PrivatePort":81,"PublicPort":8081,"Type":"tcp","New":true}]}`,
		`{"Name":"/web","State":{"Status":"running","Running":true,"StartedAt":"` + time.Now().Add(-3*time.Minute-time.Second).Format(time.RFC3339Nano) + `"},` +
			`"Config":{"Labels":{"inspected":"<2>"}}}`,
	})
	c := enginetest.Cluster(t, multiengine.Config{}, e)
	body, err := clustertest.ListJSON(c, containers.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	want := `[{"Id":"c1","Image":"a<b>","Created":1700000000,"State":"running",` +
		`"Labels":{"inspected":"<2>"},"Later":{"x":12345678901234567890,"y":1.50},"SizeRw":18446744073709551615,` +
		`"Names":["/web","/n1/web","/other/alias"],` +
		`"Ports":[{"IP":"10.1.2.3","PrivatePort":80,"PublicPort":8080,"Type":"tcp"},` +
		`{"PrivatePort":443,"Type":"tcp"},{"IP":"127.0.0.1","PrivatePort":81,"PublicPort":8081,"Type":"tcp","New":true}],` +
		`"Status":"Up 3 minutes"}]` + "\n"
	if diff := cmp.Diff(want, string(body)); diff != "" {
		t.Error(diff)
	}
}

// An engine behind a Unix socket has no address for published ports.
func TestList_portsOfAnEngineWithoutAnAddress(t *testing.T) {
	e := enginetest.Start(t, enginetest.Config{})
	ports := `[{"IP":"0.0.0.0","PrivatePort":80,"PublicPort":8080,"Type":"tcp"},{"IP":"::","PrivatePort":80,"PublicPort":8080,"Type":"tcp"}]`
	clustertest.ServeRaw(e, clustertest.RawContainer{`{"Id":"c1","Ports":` + ports + `}`, `{"Name":"/web","State":{"Running":true}}`})
	c := enginetest.Cluster(t, multiengine.Config{}, e)
	if body, err := clustertest.ListJSON(c, containers.ListOptions{}); err != nil || !strings.Contains(string(body), `"Ports":`+ports) {
		t.Errorf("%s, %v", body, err)
	}
}

func TestList_sizesComeFromTheEngines(t *testing.T) {
	engines := enginetest.StartMany(t, 3)
	for i, e := range engines {
		c := fmt.Sprintf(`{"Id":"c%d","State":"running"`, i)
		clustertest.ServeRaw(e, clustertest.RawContainer{c + "}", fmt.Sprintf(`{"Name":"/web%d","State":{"Running":true}}`, i)})
	}
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	engines[0].Handle("GET", "/containers/json", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `[{"Id":"c0","SizeRw":9007199254740993,"SizeRootFs":7}]`)
	})
	engines[1].Handle("GET", "/containers/json", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `[{"Id":"c1","SizeRootFs":7}]`) })
	engines[2].Fail("GET", "/containers/json", 500, "broken")
	body, err := clustertest.ListJSON(c, containers.ListOptions{Size: true, Filters: apifilter.New("name=web")})
	if err != nil {
		t.Fatal(err)
	}
	sizes := map[string]string{}
	for _, entry := range strings.SplitAfter(string(body), "}") {
		for i := range 3 {
			if strings.Contains(entry, fmt.Sprintf(`"Id":"c%d"`, i)) {
				_, sizes[fmt.Sprint("c", i)], _ = strings.Cut(entry, `"SizeR`)
			}
		}
	}
	want := map[string]string{"c0": `w":9007199254740993,"SizeRootFs":7}`, "c1": `ootFs":7}`, "c2": ""}
	if diff := cmp.Diff(want, sizes); diff != "" {
		t.Errorf("%s in %s", diff, body)
	}
	query := url.Values{"all": {"1"}, "size": {"1"}, "filters": {`{"id":{"c0":true}}`}}
	if n := len(engines[0].Requests("GET /containers/json?" + query.Encode())); n != 1 {
		t.Errorf("asked %d times for the sizes of what is shown", n)
	}
}

func TestInspect_addsTheNodeAndKeepsOtherFields(t *testing.T) {
	e := enginetest.Start(t, enginetest.Config{Name: "n1", IP: "10.1.2.3", Labels: []string{"rack=a"}, CPUs: 8, Memory: 1 << 30})
	e.AddContainer(enginetest.Container{ID: clustertest.ID("c1"), Name: "web", Running: true})
	c := enginetest.Cluster(t, multiengine.Config{}, e)
	e.Handle("GET", "/containers/{id}/json", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"Id": "c1","Name":"/web","HostConfig":{"Memory":9007199254740993,"New":[1.0]},"NetworkSettings":{"Ports":`+
			`{"443/tcp":null,"80/tcp":[{"HostIp":"0.0.0.0","HostPort":"8080"},{"HostIp":"::","HostPort":"8080"}],`+
			`"81/tcp":[{"HostIp":"","HostPort":"8081"},{"HostPort":"8082"},{"HostIp":"127.0.0.1","HostPort":"8083"}],"82/tcp":[]},"Later":1e400}}`)
	})
	body, err := c.Containers.Inspect(t.Context(), "n1/web", map[string][]string{"size": {"1"}}, create.Options{}.Version)
	if err != nil {
		t.Fatal(err)
	}
	want := `{"Id":"c1","Name":"/web","HostConfig":{"Memory":9007199254740993,"New":[1.0]},"NetworkSettings":{"Ports":` +
		`{"443/tcp":null,"80/tcp":[{"HostIp":"10.1.2.3","HostPort":"8080"}],` +
		`"81/tcp":[{"HostIp":"10.1.2.3","HostPort":"8081"},{"HostPort":"8082","HostIp":"10.1.2.3"},{"HostIp":"127.0.0.1","HostPort":"8083"}],"82/tcp":[]},"Later":1e400},` +
		`"Node":{"ID":"ID-n1","IP":"10.1.2.3","Addr":"10.1.2.3:2375","Name":"n1","Cpus":8,"Memory":1073741824,` +
		`"Labels":{"kernelversion":"6.1.0-sim","operatingsystem":"Simulated Linux","ostype":"linux","rack":"a","storagedriver":"overlay2"}}}`
	if diff := cmp.Diff(want, string(body)); diff != "" {
		t.Error(diff)
	}
	if n := len(e.Requests("GET /containers/" + clustertest.ID("c1") + "/json?size=1")); n != 1 {
		t.Errorf("asked %d times with its query", n)
	}
	e.Fail("GET", "/containers/{id}/json", 418, "tea")
	if _, err := c.Containers.Inspect(t.Context(), "web", nil, create.Options{}.Version); clustertest.ErrText(err) != "tea" {
		t.Errorf("error %v", err)
	}
	if _, err := c.Containers.Inspect(t.Context(), "nobody", nil, create.Options{}.Version); !errdefs.IsNotFound(err) {
		t.Errorf("error %v", err)
	}
}

// largestWrite records the size of the largest write.
type largestWrite struct{ most, all int }

func (w *largestWrite) Write(p []byte) (int, error) {
	w.most = max(w.most, len(p))
	w.all += len(p)
	return len(p), nil
}

// The manager must not buffer a long list for a client that reads it slowly.
func TestList_isStreamed(t *testing.T) { synctest.Test(t, checkListIsStreamed) }

// checkListIsStreamed needs virtual time, because the fake engine is slow with such large entries.
func checkListIsStreamed(t *testing.T) {
	e := enginetest.Start(t, enginetest.Config{Name: "n1"})
	var many []clustertest.RawContainer
	for i := range 100 {
		id := clustertest.ID(fmt.Sprintf("%04x", i))
		many = append(many, clustertest.RawContainer{
			fmt.Sprintf(`{"Id":%q,"Later":%q}`, id, strings.Repeat("x", 4000)), fmt.Sprintf(`{"Name":"/web-%d","State":{"Running":true}}`, i),
		})
	}
	clustertest.ServeRaw(e, many...)
	c := enginetest.Cluster(t, multiengine.Config{}, e)
	list, err := c.Containers.List(t.Context(), containers.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	var w largestWrite
	if err := list.Write(&w); err != nil || w.all < 400_000 || w.most > 64<<10 {
		t.Errorf("%d bytes in pieces of up to %d, %v", w.all, w.most, err)
	}
	allocs := testing.AllocsPerRun(10, func() { _ = list.Write(&w) })
	if allocs > 6*100 {
		t.Errorf("%.0f allocations for 100 containers", allocs)
	}
}

func TestListRefresh_refreshesTheSelectedEngines(t *testing.T) {
	for _, tc := range []struct {
		name    string
		refresh containers.ListRefresh
		filter  apifilter.Args
		want    [2]bool // which engines are refreshed
	}{
		{"not unless it is asked for", containers.ListRefresh{}, apifilter.New("node=engine1"), [2]bool{}},
		{"the engine of the node filter", containers.ListRefresh{ByNode: true}, apifilter.New("node=x"), [2]bool{true, false}},
		{"no engine without a node filter", containers.ListRefresh{ByNode: true}, apifilter.New("name=web"), [2]bool{}},
		{"all engines for the name", containers.ListRefresh{Name: "web"}, apifilter.New("name=web"), [2]bool{true, true}},
		{"none for another name", containers.ListRefresh{Name: "web"}, apifilter.New("name=web2"), [2]bool{}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			engines := enginetest.StartMany(t, 2)
			c := enginetest.Cluster(t, multiengine.Config{ListRefresh: tc.refresh}, engines...)
			filter := tc.filter
			if filter.Contains("node") {
				filter = filter.Without("node").With("node", engines[0].Name())
			}
			before := [2]int{reads(engines[0]), reads(engines[1])}
			if _, err := clustertest.ListJSON(c, containers.ListOptions{All: true, Filters: filter}); err != nil {
				t.Fatal(err)
			}
			for i, e := range engines {
				if again := reads(e) > before[i]; again != tc.want[i] {
					t.Errorf("engine %d: read again: %v, want %v", i, again, tc.want[i])
				}
			}
		})
	}
}

func reads(e *enginetest.Engine) (n int) {
	for _, r := range e.Requests("") {
		if strings.Contains(r, "/containers/json") {
			n++
		}
	}
	return n
}

func TestList_ofAComposeProjectOmitsSupersededContainers(t *testing.T) {
	engines := enginetest.StartMany(t, 1)
	id := clustertest.ID("a")
	engines[0].AddContainer(enginetest.Container{
		ID: id, Name: "web-superseded-" + id[:12], Labels: map[string]string{"com.docker.compose.project": "shop"},
	})
	c := enginetest.Cluster(t, multiengine.Config{}, engines...)
	for label, want := range map[string]bool{"com.docker.compose.project=shop": false, "com.docker.compose.project": true} {
		body, err := clustertest.ListJSON(c, containers.ListOptions{All: true, Filters: apifilter.New("label=" + label)})
		if err != nil || strings.Contains(string(body), id) != want {
			t.Errorf("with the label %s: got %s, %v; want it listed: %v", label, body, err, want)
		}
	}
}

//go:build linux

package ui_test

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/cookiejar"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"golang.org/x/net/html"

	"github.com/skep/skep/internal/lab/labtest"
)

// crashes is how often the task of the service crash fails. The swarm keeps only two of these tasks.
const crashes = 4

// TestTruth compares the counts and states on the pages with those of the API, for services of all kinds.
func TestTruth(t *testing.T) {
	c := newCluster(t, true)
	r := newReader(t, c.startUI(t))
	labtest.Eventually(t, waitTimeout, func() error { return r.contains("/", "totals", "Nodes ready 2 of 2") })
	createMixedStack(t, c)
	for _, check := range []func(*testing.T, *client.Client, *reader) error{
		compareServices, compareTimelines, compareTasks, compareNodes,
		compareContainers, compareNetworks, compareVolumes,
	} {
		labtest.Eventually(t, waitTimeout, func() error { return check(t, c.api, r) })
	}
	if os.Getenv(screenshotsVar) != "" {
		b := newBrowser(t, c.startUI(t))
		for _, name := range []string{"Overview", "Tasks", "Networks", "Volumes", "Events", "Services", "crash"} {
			b.press(t, name)
			b.picture(t, "truth "+name)
		}
	}
}

func createMixedStack(t *testing.T, c *cluster) {
	t.Helper()
	s := must(c.api.SwarmInspect(t.Context(), client.SwarmInspectOptions{})).Swarm
	s.Spec.Orchestration.TaskHistoryRetentionLimit = new(int64(2))
	must(c.api.SwarmUpdate(t.Context(), client.SwarmUpdateOptions{Version: s.Version, Spec: s.Spec}))
	const idle = "exec tiny sleep 1h"
	create := func(name, script string, change func(*swarm.ServiceSpec, *swarm.TaskSpec)) {
		spec := swarm.ServiceSpec{Annotations: swarm.Annotations{Name: name}}
		spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: image, Command: []string{"/bin/sh", "-c", script}}
		change(&spec, &spec.TaskTemplate)
		if _, err := c.api.ServiceCreate(t.Context(), client.ServiceCreateOptions{Spec: spec}); err != nil {
			t.Fatal(err)
		}
	}
	create("crash", "exit 3", func(_ *swarm.ServiceSpec, task *swarm.TaskSpec) {
		task.RestartPolicy = &swarm.RestartPolicy{
			Delay: new(10 * time.Millisecond), MaxAttempts: new(uint64(crashes - 1)),
		}
	})
	create("delayed", "exit 4", func(_ *swarm.ServiceSpec, task *swarm.TaskSpec) {
		task.RestartPolicy = &swarm.RestartPolicy{Delay: new(time.Hour)}
	})
	create("web", idle, func(s *swarm.ServiceSpec, task *swarm.TaskSpec) {
		s.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(3))}
		s.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80, PublishedPort: 8080}}}
		task.Resources = &swarm.ResourceRequirements{Reservations: &swarm.Resources{NanoCPUs: 1e7, MemoryBytes: 8 << 20}}
	})
	create("waits", idle, func(_ *swarm.ServiceSpec, task *swarm.TaskSpec) {
		task.Placement = &swarm.Placement{Constraints: []string{"node.labels.disk==ssd"}}
	})
	create("job", "exit 0", func(s *swarm.ServiceSpec, _ *swarm.TaskSpec) {
		s.Mode.ReplicatedJob = &swarm.ReplicatedJob{MaxConcurrent: new(uint64(1)), TotalCompletions: new(uint64(2))}
	})
	create("agent", idle, func(s *swarm.ServiceSpec, task *swarm.TaskSpec) {
		s.Mode.Global = &swarm.GlobalService{}
		task.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: "state", Target: "/state"}}
	})
}

// must returns the answer to a request, which does not fail in a healthy swarm.
func must[T any](answer T, err error) T {
	if err != nil {
		panic(err)
	}
	return answer
}

func compareServices(t *testing.T, api *client.Client, r *reader) error {
	states := map[string]string{
		"agent": "running", "crash": "failing", "delayed": "failing",
		"job": "complete", "waits": "pending", "web": "running",
	}
	want, running, desired := map[string]string{}, uint64(0), uint64(0)
	for _, s := range must(api.ServiceList(t.Context(), client.ServiceListOptions{Status: true})).Items {
		status := s.ServiceStatus
		tasks := fmt.Sprintf("%d/%d", status.RunningTasks, status.DesiredTasks)
		if job := s.Spec.Mode.ReplicatedJob; job != nil {
			tasks = fmt.Sprintf("%d/%d completed", status.CompletedTasks, *job.TotalCompletions)
		} else {
			running, desired = running+status.RunningTasks, desired+status.DesiredTasks
		}
		want["s-"+s.ID] = s.Spec.Name + " " + tasks + " " + states[s.Spec.Name]
	}
	return errors.Join(
		r.hasRows("/services", "rows", want),
		r.contains("/", "totals", fmt.Sprintf("Services %d Tasks running %d of %d", len(want), running, desired)),
		r.contains("/", "totals", "Tasks running 5 of 8"),
	)
}

// compareTimelines compares starts and failures with the events of the engines.
func compareTimelines(t *testing.T, api *client.Client, r *reader) error {
	counts := map[string]int{}
	past := api.Events(t.Context(), client.EventsListOptions{Since: "1", Until: fmt.Sprint(time.Now().Unix())})
	for more := true; more; {
		select {
		case e := <-past.Messages:
			if a := e.Actor.Attributes; e.Type == "container" && a["exitCode"] != "0" {
				counts[a["com.docker.swarm.service.name"]+" "+string(e.Action)]++
			}
		case err := <-past.Err:
			if !errors.Is(err, io.EOF) {
				return err
			}
			more = false
		}
	}
	if counts["crash die"] != crashes {
		return fmt.Errorf("the events are %v", counts)
	}
	problems := []error{r.contains("/events?q=container", "rows", fmt.Sprintf("container die %d times,", crashes))}
	for _, name := range []string{"agent", "crash", "delayed", "job", "web"} {
		want := fmt.Sprintf("Starts %d Failures %d", counts[name+" start"], counts[name+" die"])
		problems = append(problems, r.contains("/services/"+name, "timeline", want))
	}
	if r.contains("/services/waits", "page", "Starts") == nil {
		problems = append(problems, errors.New("a service that never ran has starts"))
	}
	return errors.Join(problems...)
}

func compareTasks(t *testing.T, api *client.Client, r *reader) error {
	want := map[string]string{}
	for _, task := range must(api.TaskList(t.Context(), client.TaskListOptions{})).Items {
		want["t-"+task.ID] = " " + string(task.Status.State) + " "
	}
	return r.hasRows("/tasks", "task-rows", want)
}

func compareNodes(t *testing.T, api *client.Client, r *reader) error {
	rows, tiles := map[string]string{}, map[string]string{}
	tasks := must(api.TaskList(t.Context(), client.TaskListOptions{})).Items
	for _, n := range must(api.NodeList(t.Context(), client.NodeListOptions{})).Items {
		var running int
		var reserved swarm.Resources
		for _, task := range tasks {
			if task.NodeID != n.ID || task.Status.State != swarm.TaskStateRunning {
				continue
			}
			running++
			if has := task.Spec.Resources; has != nil && has.Reservations != nil {
				reserved.NanoCPUs += has.Reservations.NanoCPUs
				reserved.MemoryBytes += has.Reservations.MemoryBytes
			}
		}
		role := strings.Replace(string(n.Spec.Role), "manager", "leader", 1)
		cpus := fmt.Sprint(float64(reserved.NanoCPUs)/1e9, " of ", n.Description.Resources.NanoCPUs/1e9)
		memory := fmt.Sprint(reserved.MemoryBytes>>20, "MiB of")
		rows["n-"+n.ID] = fmt.Sprint(n.Description.Hostname, " ", n.Status.State, " ", role, " ",
			running, " ", cpus, " ", memory)
		tiles["n-"+n.ID] = "CPUs reserved " + cpus + " Memory reserved " + memory
	}
	return errors.Join(r.hasRows("/nodes", "rows", rows), r.hasRows("/", "tiles", tiles))
}

func compareContainers(t *testing.T, api *client.Client, r *reader) error {
	want := map[string]string{}
	for _, c := range must(api.ContainerList(t.Context(), client.ContainerListOptions{All: true})).Items {
		want["c-"+c.ID] = " " + string(c.State) + " "
	}
	return r.hasRows("/containers", "rows", want)
}

func compareNetworks(t *testing.T, api *client.Client, r *reader) error {
	want := map[string]string{}
	for _, n := range must(api.NetworkList(t.Context(), client.NetworkListOptions{})).Items {
		want["w-"+n.ID] = n.Name + " " + n.Driver + " " + n.Scope
		if n.Ingress {
			want["w-"+n.ID] += " " + n.IPAM.Config[0].Subnet.String() + " web"
		}
	}
	for _, wrong := range []string{"not used", "Remove"} {
		if r.contains("/networks", "rows", wrong) == nil {
			return fmt.Errorf("a network of the swarm or the engine has %q", wrong)
		}
	}
	return r.hasRows("/networks", "rows", want)
}

func compareVolumes(t *testing.T, api *client.Client, r *reader) error {
	for _, name := range []string{"n1/state", "n2/state"} {
		if _, err := api.VolumeInspect(t.Context(), name, client.VolumeInspectOptions{}); err != nil {
			return err
		}
	}
	if r.contains("/volumes", "rows", "Remove") == nil {
		return errors.New("a volume in use can be removed")
	}
	return r.contains("/volumes", "rows", "state n1, n2 local agent")
}

// reader reads pages without a browser.
type reader struct {
	http *http.Client
	root string // the address that paths follow
}

func newReader(t *testing.T, link string) *reader {
	t.Helper()
	r := &reader{http: &http.Client{Jar: must(cookiejar.New(nil)), Timeout: waitTimeout}}
	t.Cleanup(r.http.CloseIdleConnections)
	answer, err := r.http.Get(link)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	_, path, _ := strings.Cut(answer.Header.Get("Refresh"), "url=")
	r.root = "http://" + answer.Request.URL.Host + strings.TrimSuffix(path, "/")
	return r
}

// element returns the element of a page with this ID.
func (r *reader) element(path, id string) (*html.Node, error) {
	answer, err := r.http.Get(r.root + path)
	if err != nil {
		return nil, err
	}
	defer answer.Body.Close()
	page, err := html.Parse(answer.Body)
	if err != nil {
		return nil, err
	}
	for n := range page.Descendants() {
		if idOf(n) == id {
			return n, nil
		}
	}
	return nil, fmt.Errorf("%s has no element %s: %s", path, id, textOf(page))
}

// contains returns an error unless an element has these words.
func (r *reader) contains(path, id, want string) error {
	n, err := r.element(path, id)
	if err == nil && !strings.Contains(" "+textOf(n)+" ", " "+want+" ") {
		err = fmt.Errorf("%s has no %q: %s", path, want, textOf(n))
	}
	return err
}

// hasRows returns an error unless the children of an element have exactly the IDs of want, and each has its text.
func (r *reader) hasRows(path, id string, want map[string]string) error {
	n, err := r.element(path, id)
	if err != nil {
		return err
	}
	got := map[string]string{}
	for row := range n.ChildNodes() {
		if row.Type == html.ElementNode {
			got[idOf(row)] = textOf(row)
		}
	}
	if !maps.EqualFunc(got, want, strings.Contains) {
		return fmt.Errorf("%s has %q, but the API has %q", path, got, want)
	}
	return nil
}

func idOf(n *html.Node) string {
	if i := slices.IndexFunc(n.Attr, func(a html.Attribute) bool { return a.Key == "id" }); i >= 0 {
		return n.Attr[i].Val
	}
	return ""
}

// textOf returns the words in an element, with one space between them.
func textOf(n *html.Node) string {
	var words []string
	for d := range n.Descendants() {
		if d.Type == html.TextNode {
			words = append(words, strings.Fields(d.Data)...)
		}
	}
	return strings.Join(words, " ")
}

package pages

import (
	"cmp"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/ui/model"
)

// fakeFeed has views that tests set.
type fakeFeed struct {
	mu      sync.Mutex // guards the fields below
	view    *model.View
	changed chan struct{}
}

func newFakeFeed(v *model.View) *fakeFeed {
	return &fakeFeed{view: v, changed: make(chan struct{})}
}

func (f *fakeFeed) View() *model.View {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.view
}

func (f *fakeFeed) Changed() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.changed
}

// set replaces the view by a newer one.
func (f *fakeFeed) set(v *model.View) {
	f.mu.Lock()
	defer f.mu.Unlock()
	v.Version = f.view.Version + 1
	f.view = v
	close(f.changed)
	f.changed = make(chan struct{})
}

const gib = 1 << 30

// cluster makes views.
type cluster struct {
	*model.View
	now  time.Time
	rand *rand.Rand
	ids  int
}

func newCluster(name string, now time.Time) *cluster {
	return &cluster{View: &model.View{Version: 1, Kind: model.Swarm, Name: name, Server: "skep 1.2"}, now: now, rand: rand.New(rand.NewPCG(1, 2))}
}

func (c *cluster) id() string {
	c.ids++
	return fmt.Sprintf("%025x", c.ids*7919)
}

func (c *cluster) node(name string, cpus float64, memory int64) *model.Node {
	n := &model.Node{
		ID: c.id(), Name: name, Addr: fmt.Sprintf("10.0.%d.%d", len(c.Nodes)/250, len(c.Nodes)%250+1), Availability: "active", State: "ready",
		Engine: "29.1.3", Skep: true, Platform: "linux/amd64", CPUs: cpus, Memory: memory, Labels: map[string]string{"zone": string('a' + rune(len(c.Nodes)%3))},
	}
	c.Nodes = append(c.Nodes, n)
	return n
}

func (c *cluster) service(name, image string, desired int) *model.Service {
	s := &model.Service{
		ID: c.id(), Name: "shop_" + name, Stack: "shop", Image: image + "@sha256:0f3c", Mode: "replicated", Desired: desired,
		Networks: []string{"shop_back"}, Labels: map[string]string{"com.docker.stack.namespace": "shop", "team": "checkout"},
		Created: c.now.Add(-40 * 24 * time.Hour), Updated: c.now.Add(-30 * time.Hour),
	}
	c.Services = append(c.Services, s)
	return s
}

// task adds a task that reached its state some time ago.
func (c *cluster) task(s *model.Service, slot int, n *model.Node, state string, ago time.Duration) *model.Task {
	t := &model.Task{
		ID: c.id(), Name: fmt.Sprintf("%s.%d", s.Name, slot), Image: s.Image, Service: s, Node: n, State: state, Desired: "running",
		Created: c.now.Add(-ago - 4*time.Second), Since: c.now.Add(-ago),
	}
	if state != "pending" {
		t.Container = c.id() + c.id()
	}
	if t.Running() || t.Failed() {
		s.History.Starts = append(s.History.Starts, t.Created)
	}
	if t.Failed() {
		t.Desired = "shutdown"
		s.History.Failures = append(s.History.Failures, t.Since)
	}
	s.Tasks = append(s.Tasks, t)
	if n != nil {
		n.Tasks = append(n.Tasks, t)
	}
	if state == "running" {
		s.Running++
		n.ReservedCPUs += .5
		n.ReservedMemory += gib / 2
	}
	return t
}

// shop returns a cluster of 12 services on 7 nodes, with trouble.
func shop(now time.Time) *model.View {
	c := newCluster("shop-1", now)
	for i := range 7 {
		n := c.node(fmt.Sprintf("shop-%d", i+1), 8, 16*gib)
		n.Manager, n.Leader = i < 3, i == 0
	}
	down := c.Nodes[5]
	down.State, down.Message, down.Silent = "down", "heartbeat failure", true
	c.Nodes[6].Availability = "drain"
	usable := c.Nodes[:5]
	for i, s := range []struct {
		name, image string
		tasks       int
	}{
		{"api", "registry.example/shop/api:2.14.1", 8}, {"assets", "nginx:1.29", 3}, {"cache", "valkey:8", 2}, {"cart", "registry.example/shop/cart:1.9.0", 4},
		{"db", "postgres:18", 1}, {"mail", "registry.example/shop/mail:0.7.3", 2}, {"payments", "registry.example/shop/payments:3.2.0", 4},
		{"search", "registry.example/shop/search:5.0.0", 3}, {"sessions", "valkey:8", 2}, {"stock", "registry.example/shop/stock:1.3.5", 3},
		{"thumbnails", "registry.example/shop/thumbnails:2.0.2", 6}, {"web", "registry.example/shop/web:7.31.0", 6},
	} {
		service := c.service(s.name, s.image, s.tasks)
		for slot := 1; slot <= s.tasks; slot++ {
			n := usable[(slot+i)%len(usable)]
			if s.name == "thumbnails" || s.name == "web" && slot > 2 {
				n = usable[1]
			}
			state := "running"
			switch {
			case s.name == "payments" && slot > 2, s.name == "search", s.name == "mail" && slot == 2:
				continue
			}
			c.task(service, slot, n, state, time.Duration(30-i)*time.Hour+time.Duration(slot)*time.Minute)
		}
	}
	c.trouble()
	for _, s := range c.Services {
		slices.SortFunc(s.Tasks, func(a, b *model.Task) int { return cmp.Or(cmp.Compare(a.Name, b.Name), b.Since.Compare(a.Since)) })
	}
	c.objects()
	return c.View
}

// trouble adds what is wrong in the shop.
func (c *cluster) trouble() {
	find := func(name string) *model.Service {
		for _, s := range c.Services {
			if s.Name == "shop_"+name {
				return s
			}
		}
		return nil
	}
	payments := find("payments")
	for i := range 9 {
		t := c.task(payments, 3+i%2, c.Nodes[2+i%3], "failed", time.Duration(i)*70*time.Second+20*time.Second)
		t.Error, t.ExitCode = "task: non-zero exit (137)", 137
		classified(t)
	}
	c.task(payments, 3, c.Nodes[3], "starting", 4*time.Second).Message = "starting"
	payments.Problem = "task: non-zero exit (137)"
	payments.Cause = &swarmv1.Cause{Kind: swarmv1.Cause_EXITED, ExitCode: 137}
	payments.Updated = c.now.Add(-11 * time.Minute)
	payments.Update = &model.Update{State: "paused", Message: "update paused due to failure or early termination of task " + payments.Tasks[3].ID, Started: c.now.Add(-11 * time.Minute), Done: 1, All: 4}
	payments.Ports, payments.Secrets, payments.Configs = []string{"8443->443/tcp"}, []string{"shop_card-key", "shop_db-password"}, []string{"shop_payments.toml"}

	search := find("search")
	for slot := 1; slot <= 3; slot++ {
		t := c.task(search, slot, nil, "pending", 26*time.Minute)
		t.Message, t.Error = "pending task scheduling", "no suitable node (insufficient resources on 5 nodes; 2 nodes not available for new tasks)"
		classified(t)
	}
	search.Problem, search.Cause, search.Pending = search.Tasks[0].Error, search.Tasks[0].Cause, true

	mail := find("mail")
	t := c.task(mail, 2, c.Nodes[0], "preparing", 40*time.Second)
	t.Message = "preparing"
	web := find("web")
	web.Ports = []string{"80->8080/tcp", "443->8443/tcp"}
	web.Update = &model.Update{State: "updating", Message: "update in progress", Started: c.now.Add(-2 * time.Minute), Done: 4, All: 6}
}

// objects adds networks, volumes and the like.
func (c *cluster) objects() {
	for _, n := range c.Nodes {
		for _, t := range n.Tasks {
			if t.State == "running" {
				c.Containers = append(c.Containers, &model.Container{ID: t.Container, Name: t.Name + "." + t.ID, Image: t.Image, Node: n.Name, State: "running", Status: "Up 3 hours (healthy)", Task: t.ID, Stack: "shop", Created: t.Created})
			}
		}
	}
	c.Containers = append(c.Containers, &model.Container{ID: c.id(), Name: "backup", Image: "restic:0.18", Node: "shop-1", State: "exited", Status: "Exited (0) 2 hours ago", Created: c.now.Add(-3 * time.Hour)})
	c.Networks = []*model.Network{
		{ID: c.id(), Name: "ingress", Ingress: true, Driver: "overlay", Scope: "swarm", Subnets: []string{"10.0.0.0/24"}, UsedBy: []string{"shop_payments", "shop_web"}},
		{ID: c.id(), Name: "shop_back", Driver: "overlay", Scope: "swarm", Subnets: []string{"10.0.1.0/24"}, UsedBy: []string{"shop_api", "shop_cart", "shop_db", "shop_web"}},
		{ID: c.id(), Name: "shop_old", Stack: "shop", Driver: "overlay", Scope: "swarm", Subnets: []string{"10.0.2.0/24"}},
	}
	c.Volumes = []*model.Volume{{Name: "shop_db", Driver: "local", Node: "shop-3", UsedBy: []string{"shop_db.1"}}, {Name: "shop_db", Driver: "local", Node: "shop-4"}}
	c.Secrets = []*model.Secret{{ID: c.id(), Name: "shop_card-key", Created: c.now.Add(-90 * 24 * time.Hour), UsedBy: []string{"shop_payments"}}}
	c.Configs = []*model.Secret{{ID: c.id(), Name: "shop_payments.toml", Created: c.now.Add(-11 * time.Minute), UsedBy: []string{"shop_payments"}}}
	c.Secrets = append(c.Secrets, &model.Secret{ID: c.id(), Name: "shop_old-key"})
	c.Configs = append(c.Configs, &model.Secret{ID: c.id(), Name: "shop_old.toml"})
	for i := range 40 {
		c.Events = append(c.Events, &model.Event{Time: c.now.Add(-time.Duration(i) * 35 * time.Second), Kind: "container", Action: "die", ID: c.id(), Name: fmt.Sprintf("shop_payments.%d", 3+i%2), Node: "shop-4", Detail: "exit code 137"})
	}
}

// large returns a cluster with many nodes and 20 tasks on most.
func large(nodes int, now time.Time) *model.View {
	c := newCluster("large", now)
	for i := range nodes {
		c.node(fmt.Sprintf("node-%04d", i+1), 32, 128*gib).Manager = i < 5
	}
	for i := range 200 {
		s := c.service(fmt.Sprintf("service-%03d", i+1), "registry.example/shop/api:2.14.1", nodes/10)
		for slot := 1; slot <= s.Desired; slot++ {
			n := c.Nodes[(i*s.Desired+slot)%nodes]
			if c.rand.IntN(5) == 0 {
				n = c.Nodes[c.rand.IntN(nodes/4)]
			}
			c.task(s, slot, n, "running", time.Duration(c.rand.IntN(1000))*time.Minute)
		}
	}
	for i := range 3 {
		c.Nodes[i*nodes/4+17].State = "down"
	}
	return c.View
}

// pipeWriter is an HTTP response that is read while it is written.
type pipeWriter struct {
	*io.PipeWriter
	reader *io.PipeReader
	header http.Header
}

func newPipeWriter() *pipeWriter {
	r, w := io.Pipe()
	return &pipeWriter{w, r, make(http.Header)}
}

func (w *pipeWriter) Header() http.Header              { return w.header }
func (w *pipeWriter) WriteHeader(int)                  {}
func (w *pipeWriter) FlushError() error                { return nil }
func (w *pipeWriter) SetWriteDeadline(time.Time) error { return nil }

// classified gives a task the cause that its error names, and returns the task.
func classified(t *model.Task) *model.Task {
	state := swarmv1.TaskState(swarmv1.TaskState_value[strings.ToUpper(t.State)])
	t.Cause = extension.CauseOf(&swarmv1.TaskStatus{State: state, Err: t.Error})
	return t
}

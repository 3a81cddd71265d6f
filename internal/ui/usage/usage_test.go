package usage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/client"

	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/ui/model"
)

// fake is a cluster whose containers use a quarter of a processor, and 10 MiB besides caches.
type fake struct {
	*Sampler
	mu       sync.Mutex // guards the fields below
	view     *model.View
	requests []time.Time
	asked    map[string]bool
	// fault is called in each request, without the lock. It may be nil.
	fault   func(ctx context.Context, id string) error
	started time.Time // of all containers
}

func start(t *testing.T, v *model.View) *fake {
	f := &fake{view: v, asked: map[string]bool{}, started: time.Now().Add(-time.Hour)}
	f.Sampler = New(f, f)
	go func() { _ = f.Run(t.Context()) }()
	return f
}

func (f *fake) Changed() <-chan struct{} { return nil }

func (f *fake) View() (v *model.View) {
	f.locked(func() { v = f.view })
	return v
}

func (f *fake) locked(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

func (f *fake) ContainerStats(
	ctx context.Context, id string, o client.ContainerStatsOptions,
) (out client.ContainerStatsResult, err error) {
	f.mu.Lock()
	f.requests, f.asked[id] = append(f.requests, time.Now()), true
	fault, cpu := f.fault, time.Since(f.started)/4
	f.mu.Unlock()
	if o.Stream || o.IncludePreviousSample {
		return out, errors.New("that is too expensive")
	}
	if fault != nil {
		err = fault(ctx, id)
	}
	out.Body = io.NopCloser(strings.NewReader(fmt.Sprintf(`{"read":%q,"cpu_stats":{"cpu_usage":{"total_usage":%d}},
		"memory_stats":{"usage":%d,"limit":%d,"stats":{"inactive_file":%d}}}`,
		time.Now().Format(time.RFC3339Nano), cpu, 15<<20, 1<<30, 5<<20)))
	return out, err
}

// swarmOf returns a view with nodes n0, n1 …, and services s0, s1 … that have one task on each node.
func swarmOf(nodes, services int) *model.View {
	v := &model.View{Kind: model.Swarm, Skep: true}
	for i := range services {
		v.Services = append(v.Services, &model.Service{ID: fmt.Sprint("s", i), Stack: "shop"})
	}
	for i := range nodes {
		n := &model.Node{ID: fmt.Sprint("n", i), Name: fmt.Sprint("n", i), State: "ready", CPUs: 2, Memory: 1 << 30}
		for _, s := range v.Services {
			id := s.ID + n.ID
			n.Tasks = append(n.Tasks, &model.Task{
				Service: s, Container: id, State: "running", Desired: "running",
				Resources: model.Resources{ReservedCPUs: 0.5, MemoryLimit: 32 << 20},
			})
			v.Containers = append(v.Containers, &model.Container{ID: id, Node: n.Name, State: "running"})
		}
		v.Nodes = append(v.Nodes, n)
	}
	return v
}

func pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// want checks that a section has texts. It must lack those that begin with "!".
func (f *fake) want(t *testing.T, s Subject, texts ...string) {
	t.Helper()
	section := string(f.Section(s))
	for _, text := range texts {
		if bare, lacks := strings.CutPrefix(text, "!"); strings.Contains(section, bare) == lacks {
			t.Errorf("want %q in the section of %v:\n%s", text, s, section)
		}
	}
}

func (f *fake) chart(s Subject) chart {
	points, last := f.history(s)
	return sectionOf(s, points, last).Charts[0]
}

func TestSampler_boundsRequestsAndMemory(t *testing.T) {
	for _, c := range []struct{ nodes, services int }{{2, 1}, {10, 20}, {1000, 20}} {
		synctest.Test(t, func(t *testing.T) {
			f := start(t, swarmOf(c.nodes, c.services))
			for range 80 {
				for i := range 2 * maxWatched { // more open pages than are watched
					f.history(Subject{Service, fmt.Sprint("s", i)})
				}
				pass(time.Minute)
			}
			f.locked(func() {
				if len(f.requests) < 900 {
					t.Errorf("%v: only %d requests", c, len(f.requests))
				}
				for i := 1; i < len(f.requests); i++ {
					if d := f.requests[i].Sub(f.requests[i-1]); d < time.Second/2 {
						t.Fatalf("%v: two requests within %s", c, d)
					}
				}
			})
			f.Sampler.mu.Lock()
			defer f.Sampler.mu.Unlock()
			total := 0
			for s, points := range f.series {
				total += len(points)
				if age := time.Since(points[0].to); age > retention+4*time.Minute {
					t.Fatalf("%v: %v has a point that is %s old", c, s, age)
				}
			}
			if total > int(4*retention/RequestInterval) || len(f.watched) > maxWatched {
				t.Errorf("%v: %d points, and %d watched subjects", c, total, len(f.watched))
			}
		})
	}
}

func TestSampler_measuresAllOf200TasksWithoutAPage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, swarmOf(10, 20))
		pass(201 * time.Second)
		f.want(t, Subject{Stack, "shop"}, "<b>50</b> <small>by 200 containers", "every 100 s", "!only some")
		f.want(t, Subject{Service, "s3"}, "<b>2.5</b>", "<b>100MiB</b>", "reserved 5<", "limit 320MiB<")
		f.want(t, Subject{Node, "n3"}, "<b>5</b>", "capacity 1GiB<", "sum of the node&#39;s containers")
	})
}

func TestSampler_measuresOnlyOpenPagesOf20000Tasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, swarmOf(1000, 20))
		wantAsked := func(n int) {
			t.Helper()
			f.locked(func() {
				if len(f.asked) != n {
					t.Errorf("%d containers were measured, want %d", len(f.asked), n)
				}
				clear(f.asked)
			})
		}
		pass(10 * time.Minute)
		wantAsked(0)
		f.want(t, Subject{Node, "n7"}, "under way", "only those of open pages", "!<svg")
		pass(time.Minute)
		wantAsked(20)
		for range 8 {
			f.history(Subject{Service, "s0"})
			f.want(t, Subject{Node, "n7"}, "<b>5</b> <small>by 20 containers")
			pass(time.Minute)
		}
		wantAsked(MaxContainers)
		f.want(t, Subject{Service, "s0"}, "by 341 of 1000 containers", "only some", `!class="line whole"`)
		pass(5 * time.Minute)
		f.locked(func() { clear(f.asked) })
		pass(5 * time.Minute)
		wantAsked(0)
	})
}

func TestSection_showsANodeThatIsDownAsGapAndPartialSum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, swarmOf(2, 1))
		pass(time.Minute)
		down := swarmOf(2, 1)
		down.Nodes[1].State = "down"
		f.locked(func() { f.view = down })
		pass(time.Minute)
		f.want(t, Subject{Service, "s0"}, "<b>0.25</b> <small>by 1 of 2 containers", "1 container on a node that")
		f.want(t, Subject{Node, "n1"}, "no current figure", "The node is not ready")
		f.locked(func() { f.view = swarmOf(2, 1) })
		pass(time.Minute)
		if c := f.chart(Subject{Node, "n1"}); strings.Count(c.Whole.Line, "M") != 2 || c.Part.Line != "" ||
			strings.Contains(c.Whole.Line, "100.0") {
			t.Errorf("the node's line is not two pieces above zero: %+v", c)
		}
		if c := f.chart(Subject{Service, "s0"}); strings.Count(c.Whole.Line, "M") != 2 || c.Part.Line == "" {
			t.Errorf("the service has no partial sum between two whole ones: %+v", c)
		}
	})
}

func TestSection_saysWhatTheAPIDoesNotShow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		docker, scoped := swarmOf(2, 1), swarmOf(2, 1)
		docker.Skep, docker.Containers = false, docker.Containers[:1]
		scoped.User = &access.User{Role: access.Deployer, Stacks: []string{"shop"}}
		engine := &model.View{
			Kind: model.Engine, Name: "n0", Nodes: swarmOf(1, 0).Nodes,
			Containers: []*model.Container{{ID: "a", State: "running"}, {ID: "b", State: "exited"}},
		}
		d, s, e := start(t, docker), start(t, scoped), start(t, engine)
		pass(time.Minute)
		d.want(t, Subject{Service, "s0"}, "by 1 of 2 containers", "only those of its own machine")
		d.want(t, Subject{Node, "n1"}, "1 container that this API did not list", "!<svg")
		s.want(t, Subject{Node, "n0"}, "that your role sees", "only some", `!class="line whole"`)
		s.want(t, Subject{Service, "s0"}, "by 2 containers", "!only some")
		e.want(t, Subject{Node, "n0"}, "<b>10MiB</b> <small>by 1 container<", "capacity 1GiB (above the scale)")
		e.want(t, Subject{Container, "a"}, "<b>0.25</b>", "!limit")
		e.want(t, Subject{Container, "b"}, "!section")
	})
}

func TestSampler_isNotDelayedByAFrozenEngine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, swarmOf(2, 100))
		f.locked(func() {
			f.fault = func(ctx context.Context, id string) error {
				if strings.HasSuffix(id, "n0") {
					<-ctx.Done()
				}
				return ctx.Err()
			}
		})
		pass(120 * time.Second)
		f.want(t, Subject{Node, "n1"}, "<b>25</b>")
		f.want(t, Subject{Node, "n0"}, "The last measurement has no figures", "!<b>0")
		f.want(t, Subject{Service, "s9"}, "by 1 of 2 containers")
	})
}

func TestSampler_hasNoProcessorsForARestartAndDropsRemovedObjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t, swarmOf(2, 2))
		pass(55 * time.Second)
		f.locked(func() { f.started = time.Now() })
		pass(10 * time.Second)
		f.want(t, Subject{Service, "s1"}, "no current figure", "<b>20MiB</b>")
		f.locked(func() { f.view = swarmOf(1, 1) })
		pass(10 * time.Second)
		f.Sampler.mu.Lock()
		defer f.Sampler.mu.Unlock()
		if len(f.series) != 5 {
			t.Errorf("%d histories are kept for a container, its service, stack, node and cluster", len(f.series))
		}
	})
}

func TestCurrent_saysWhenItLacksContainers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := swarmOf(3, 2)
		v.Containers, v.Nodes[2].Tasks = v.Containers[:3], nil
		f := start(t, v)
		if got := f.Current().Cluster(); got != (Use{}) {
			t.Errorf("before a round, the use is %+v", got)
		}
		<-time.After(time.Minute)
		now := f.Current()
		got := fmt.Sprint(now.Cluster().CPUs.Text, ", ", now.Stack("shop").Memory.Text, ", ",
			now.Node("n0").CPUs.Text, ", ", now.Node("n2").Memory.Text)
		if want := "≥ 0.75, ≥ 30MiB, 0.5, 0B"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}

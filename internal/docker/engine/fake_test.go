package engine_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/testing/enginetest"
	"github.com/skep/skep/internal/testing/leaktest"
)

// TestMain fails if goroutines are left when all tests have ended.
func TestMain(m *testing.M) { leaktest.Main(m) }

// fake is a simulated engine that reports changes only through emit.
type fake struct{ *enginetest.Engine }

type fakeContainer struct {
	ID, Name, State, Status string // running, if State is empty
	Memory                  int64  // shows in inspect only
}

func newFake(t testing.TB) *fake {
	e := enginetest.Start(t, enginetest.Config{ID: "ENGINE-A", IP: "10.0.0.1", API: "1.44", Labels: []string{"rack=a"}, Quiet: true})
	e.AddNetwork(enginetest.Network{ID: "net1", Name: "bridge"})
	e.AddVolume(enginetest.Volume{Name: "v1"})
	return &fake{e}
}

// asked counts the requests with the given prefix.
func (f *fake) asked(prefix string) int { return len(f.Requests(prefix)) }

// put makes or changes a container.
func (f *fake) put(c fakeContainer) {
	f.AddContainer(enginetest.Container{
		ID: c.ID, Name: c.Name, Running: c.State == "" || c.State == "running", Status: c.Status,
		HostConfig: map[string]any{"Memory": c.Memory}, Extra: map[string]any{"Unknown": 12345678901234567},
	})
	if c.State != "" {
		f.SetState(c.ID, container.State{Status: container.ContainerState(c.State)})
	}
}

// emit sends a container event.
func (f *fake) emit(action, id string) { f.Emit("container", action, id, nil) }

// recorder is an observer that remembers.
type recorder struct {
	mu     sync.Mutex
	states []string // "Pending>Healthy"; guarded by mu, as are all below
	errs   []error
	put    []string
	gone   []string
	events []engine.Event
	// changed receives a value for each call, unless one is pending.
	changed chan struct{}
}

func newRecorder() *recorder { return &recorder{changed: make(chan struct{}, 1)} }

func (o *recorder) note(change func()) {
	o.mu.Lock()
	change()
	o.mu.Unlock()
	select {
	case o.changed <- struct{}{}:
	default:
	}
}

func (o *recorder) EngineState(_ *engine.Engine, from, to engine.State, err error) {
	o.note(func() { o.states, o.errs = append(o.states, from.String()+">"+to.String()), append(o.errs, err) })
}

func (o *recorder) EngineContainers(_ *engine.Engine, put, gone []*engine.Container) {
	o.note(func() {
		for _, c := range put {
			o.put = append(o.put, c.ID)
		}
		for _, c := range gone {
			o.gone = append(o.gone, c.ID)
		}
	})
}

func (o *recorder) EngineObjects(*engine.Engine) { o.note(func() {}) }

func (o *recorder) EngineEvent(_ *engine.Engine, ev engine.Event) {
	o.note(func() { o.events = append(o.events, ev) })
}

// States gives the moves so far, "Pending>Healthy Healthy>Unhealthy".
func (o *recorder) States() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return strings.Join(o.states, " ")
}

// Actions gives the events so far as "start:c1".
func (o *recorder) Actions() []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	out := []string{}
	for _, ev := range o.events {
		out = append(out, ev.Action+":"+ev.Actor.ID)
	}
	return out
}

// until waits until done says true; what it looks at must come through the
// observer.
func (o *recorder) until(t testing.TB, what string, done func() bool) {
	t.Helper()
	give := time.NewTimer(20 * time.Second)
	defer give.Stop()
	for !done() {
		select {
		case <-o.changed:
		case <-give.C:
			t.Fatalf("timed out waiting until %s; states: %s", what, o.States())
		}
	}
}

// start runs an engine on the fake until the end of the test.
func start(t testing.TB, f *fake, change ...func(*engine.Config)) (*engine.Engine, *recorder) {
	t.Helper()
	e, o, stop := startStoppable(t, f, change...)
	t.Cleanup(stop)
	return e, o
}

// startStoppable is start with a stop that waits for the end of Run.
func startStoppable(t testing.TB, f *fake, change ...func(*engine.Config)) (*engine.Engine, *recorder, func()) {
	t.Helper()
	o := newRecorder()
	cfg := engine.Config{Address: "10.0.0.1:2375", Observer: o, Dial: f.Dial}
	for _, c := range change {
		c(&cfg)
	}
	e, err := engine.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		e.Run(ctx)
	}()
	return e, o, func() {
		cancel()
		<-done
	}
}

// memoryOf is what inspect said of a container that the engine's inventory has.
func memoryOf(e *engine.Engine, id string) int64 {
	c := e.Container(id)
	if c == nil {
		return -1
	}
	return c.Host.Memory
}

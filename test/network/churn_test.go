//go:build linux

package network_test

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skep/skep/internal/testing/longtest"
)

var (
	seed      = flag.Uint64("seed", 0, "seed for the random choices of TestChurn; 0: that of internal/testing/longtest")
	churnTime = flag.Duration("churn", 0, "duration of TestChurn; from 5m on, outages last longer. 0: 10m in the long run, otherwise the test is skipped")
	services  = flag.Int("services", 4, "number of services in TestChurn")
)

// convergenceLimit is the time limit for DNS and load balancing to match the tasks,
// once the managers have converged.
const convergenceLimit = 2 * time.Second

// faultTest injects faults into a swarm. Each service has web servers that answer
// with the name of their task.
type faultTest struct {
	*testCluster
	rand     *rand.Rand
	duration time.Duration
	managers []*node
	wanted   map[string]int // number of tasks by service
	slowest  time.Duration  // longest time until name resolution was correct
}

// TestChurn breaks machines and changes services. After each fault it checks
// that containers on all nodes reach the right tasks by service name. It is part
// of the long run.
func TestChurn(t *testing.T) {
	if !longtest.Enabled() && *churnTime == 0 {
		t.Skip("make test-long, or -churn 40s")
	}
	from, lasts := cmp.Or(*seed, longtest.Seed()), cmp.Or(*churnTime, 10*time.Minute)
	t.Logf("to repeat: go test ./test/network -run TestChurn -seed %d -churn %s -services %d", from, lasts, *services)
	c := &faultTest{testCluster: newCluster(t, 4, 3), rand: rand.New(rand.NewPCG(from, 0)), duration: lasts, wanted: map[string]int{}}
	c.managers = c.nodes[:3]
	before := c.baseline(t)

	c.currentManager().docker("network", "create", "-d", "overlay", "--attachable", "webnet").ok(t)
	for i := range *services {
		c.create(t, fmt.Sprintf("s%02d", i))
	}
	for _, n := range c.nodes {
		n.container(t, "probe", "--network", "webnet")
	}
	c.waitForConvergence(t, "the start")

	var deck []fault
	for began := time.Now(); time.Since(began) < c.duration && !t.Failed(); {
		if len(deck) == 0 {
			deck = slices.Clone(faults)
			c.rand.Shuffle(len(deck), func(i, j int) { deck[i], deck[j] = deck[j], deck[i] })
		}
		did := deck[0](c, t)
		c.waitForConvergence(t, did)
		deck = deck[1:]
	}
	t.Logf("names resolved correctly at most %s after the managers had converged", c.slowest.Round(10*time.Millisecond))

	for _, n := range c.nodes {
		n.engine("rm", "-f", n.containerName("probe")).ok(t)
	}
	c.currentManager().docker(append([]string{"service", "rm"}, c.names()...)...).ok(t)
	c.removeNetwork(t, "webnet")
	c.checkCleanup(t, before)
}

func (c *faultTest) names() []string { return slices.Sorted(maps.Keys(c.wanted)) }

func (c *faultTest) create(t *testing.T, name string) {
	t.Helper()
	c.wanted[name] = 1 + c.rand.IntN(3)
	args := []string{"--network", "webnet", "--replicas", fmt.Sprint(c.wanted[name])}
	if name == publishedService {
		args = append(args, "--publish", "8080:80")
	}
	c.currentManager().docker(serviceLine(name, true, []string{"serve"}, args...)...).ok(t)
}

// publishedService is the service that publishes a port.
const publishedService = "s00"

// fault injects one fault or change. It returns a description when the fault is
// over.
type fault func(*faultTest, *testing.T) string

var faults = []fault{
	(*faultTest).killContainer, (*faultTest).disconnect, (*faultTest).scale, (*faultTest).recreate,
	func(c *faultTest, t *testing.T) string { return c.powerCut(t, c.nodes[3]) },
	func(c *faultTest, t *testing.T) string { return c.powerCut(t, c.managers[c.rand.IntN(3)]) },
}

func (c *faultTest) anyService() string {
	names := c.names()
	return names[c.rand.IntN(len(names))]
}

func (c *faultTest) killContainer(t *testing.T) string {
	name := c.anyService()
	tasks, err := c.tasks(name)
	if err != nil || len(tasks) == 0 {
		t.Fatalf("%s has no task to kill: %v", name, err)
	}
	task := slices.Sorted(maps.Keys(tasks))[0]
	for _, n := range c.nodes {
		if n.Name == tasks[task] {
			n.engine("kill", task).ok(t)
		}
	}
	return "a container of " + name + " was killed"
}

func (c *faultTest) scale(t *testing.T) string {
	name := c.anyService()
	c.wanted[name] = 1 + (c.wanted[name]+c.rand.IntN(3))%4
	c.currentManager().docker("service", "scale", "--detach", fmt.Sprintf("%s=%d", name, c.wanted[name])).ok(t)
	return fmt.Sprintf("%s was scaled to %d", name, c.wanted[name])
}

func (c *faultTest) recreate(t *testing.T) string {
	name := c.anyService()
	c.currentManager().docker("service", "rm", name).ok(t)
	c.create(t, name)
	return name + " was removed and created again"
}

// outage returns how long a machine stays unavailable.
func (c *faultTest) outage() time.Duration {
	if c.duration >= 5*time.Minute {
		return time.Duration(10+c.rand.IntN(50)) * time.Second
	}
	return time.Duration(2+c.rand.IntN(6)) * time.Second
}

// duringOutage changes a service while the node is unavailable, and returns when the
// outage is over.
func (c *faultTest) duringOutage(t *testing.T, n *node) string {
	t.Helper()
	end := time.After(c.outage())
	c.Manager = c.managers[0].Node
	if n.Node == c.Manager {
		c.Manager = c.managers[1].Node
	}
	name := c.anyService()
	c.wanted[name] = 1 + c.wanted[name]%4
	eventually(t, func() error { // a new leader may have to be elected
		return c.currentManager().docker("service", "scale", "--detach", fmt.Sprintf("%s=%d", name, c.wanted[name])).asError()
	})
	<-end
	return fmt.Sprintf("; meanwhile %s was scaled to %d", name, c.wanted[name])
}

func (c *faultTest) disconnect(t *testing.T) string {
	n, began := c.nodes[c.rand.IntN(len(c.nodes))], time.Now()
	if err := c.Lab.Cut(t.Context(), n.Name); err != nil {
		t.Fatal(err)
	}
	also := c.duringOutage(t, n)
	if err := c.Lab.Reconnect(t.Context(), n.Name); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("%s was cut off for %s%s", n.Name, time.Since(began).Round(time.Second), also)
}

func (c *faultTest) powerCut(t *testing.T, n *node) string {
	began := time.Now()
	if err := c.Lab.Crash(t.Context(), n.Name); err != nil {
		t.Fatal(err)
	}
	<-n.Daemon.Done()
	also := c.duringOutage(t, n)
	n.boot(t)
	eventually(t, func() error { return n.engine("start", n.containerName("probe")).asError() })
	return fmt.Sprintf("%s had no power for %s%s", n.Name, time.Since(began).Round(time.Second), also)
}

// boot starts skep beside the machine's engine, not after it: an engine with
// skep networks waits for skep, for 15 seconds per container that it had.
func (n *node) boot(t *testing.T) {
	t.Helper()
	eventually(t, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		if err := n.cluster.Lab.Start(ctx, n.Name); err != nil && ctx.Err() == nil {
			return err
		}
		return n.shell("pidof dockerd").asError()
	})
	n.Daemon.Start(t)
	if err := n.cluster.Lab.Start(t.Context(), n.Name); err != nil {
		t.Fatal(err)
	}
}

// waitForConvergence waits until the managers have started all tasks, and then checks that
// all nodes find them within convergenceLimit.
func (c *faultTest) waitForConvergence(t *testing.T, after string) {
	t.Helper()
	began := time.Now()
	must(t, c.AwaitReady(t.Context()))
	var truth map[string]string
	var since time.Time // when truth last changed
	late := false
	eventually(t, func() error {
		now, err := c.runningTasks()
		if err != nil {
			truth = nil
			return err
		}
		if !maps.Equal(now, truth) {
			truth, since = now, time.Now()
		}
		asked := time.Since(since)
		wrong := c.checkAnswers(t, truth)
		if again, err := c.runningTasks(); err != nil || !maps.Equal(again, truth) {
			return errors.New("the tasks are still changing")
		}
		if wrong == nil {
			c.slowest = max(c.slowest, asked)
			t.Logf("%s: converged after %s, %s after the managers", after, time.Since(began).Round(10*time.Millisecond), asked.Round(10*time.Millisecond))
			return nil
		}
		if asked > convergenceLimit && !late {
			late = true
			t.Errorf("%s; %s after the managers had converged, at %s, names still resolve wrongly:\n%v", after, asked.Round(10*time.Millisecond), time.Now().UTC().Format("15:04:05.000"), wrong)
		}
		return wrong
	})
}

// runningTasks returns the tasks, or an error unless all wanted ones run.
func (c *faultTest) runningTasks() (map[string]string, error) {
	tasks, err := c.tasks(c.names()...)
	if err != nil {
		return nil, err
	}
	has := map[string]int{}
	for task := range tasks {
		name, _, _ := strings.Cut(task, ".")
		has[name]++
	}
	if !maps.Equal(has, c.wanted) {
		return nil, fmt.Errorf("number of tasks by service: %v, want %v", has, c.wanted)
	}
	return tasks, nil
}

// checkAnswers checks what containers and external clients reach against the running
// tasks. A request that reaches another service fails the test at once: that is
// the worst fault.
func (c *faultTest) checkAnswers(t *testing.T, truth map[string]string) error {
	t.Helper()
	wrong := make([]error, 2*len(c.nodes))
	var asking sync.WaitGroup
	for i, n := range c.nodes {
		asking.Go(func() {
			rows, err := n.resolve("probe", 4, c.names()...)
			if err != nil {
				wrong[i] = err
				return
			}
			var all []error
			for _, name := range c.names() {
				r := rows[name]
				for _, a := range slices.Concat(r.answers, r.taskAnswers) {
					if !strings.HasPrefix(a, name+".") && !strings.HasPrefix(a, "error:") {
						t.Errorf("on %s, a request to %s was answered by %s: %+v", n.Name, name, a, r)
					}
				}
				if why := r.diff(name, truth); why != "" {
					all = append(all, fmt.Errorf("on %s: %s", n.Name, why))
				}
			}
			wrong[i] = errors.Join(all...)
		})
		asking.Go(func() {
			r := c.fromClient("get", "http://"+n.addr+":8080/")
			if truth[strings.TrimPrefix(r.out, "hello from ")] == "" {
				wrong[len(c.nodes)+i] = fmt.Errorf("an external request to %s: %s", publishedService, r)
			}
		})
	}
	asking.Wait()
	return errors.Join(wrong...)
}

// kernelStateScript is a script that prints what skep has configured in a machine's kernel.
// It leaves out the bridge docker_gwbridge, which belongs to the engine and
// persists.
const kernelStateScript = `
if [ -e /run/skep/network/netns ]; then
	in="nsenter --net=/run/skep/network/netns"
	echo "links: $($in ip -o link | cut -d: -f2 | cut -d@ -f1 | sort | xargs)"
	echo "neighbours: $($in ip neigh show nud all | grep -v NOARP | sort | xargs) $($in ip neigh | grep -c .)"
	echo "fdb entries with a destination: $($in bridge fdb | grep dst | sort | xargs)"
fi
echo "links of the host: $(ip -o link | cut -d: -f2 | cut -d@ -f1 | grep -v '^ veth' | grep -v docker_gwbridge | sort | xargs)"
echo "filled maps of the host: $(nft list tables | grep skep | while read table; do nft list $table; done | grep -c elements)"
`

// baseline returns the kernel state of the machines after a first service was
// created and removed: some shared state is created with the first service and
// persists.
func (c *faultTest) baseline(t *testing.T) map[string]string {
	t.Helper()
	t.Run("a first service comes and goes", func(t *testing.T) {
		c.network(t, "first")
		c.service(t, "first", "--mode", "global", "--network", "first", "--publish", "8080:80")
	})
	var all map[string]string
	var since time.Time
	eventually(t, func() error {
		if now := c.kernelState(); !maps.Equal(now, all) {
			all, since = now, time.Now()
		}
		if time.Since(since) < 2*time.Second {
			return errors.New("kernel state is still changing")
		}
		for name, has := range all {
			if strings.Contains(has, "first") || !strings.Contains(has, "filled maps of the host: 0") {
				return fmt.Errorf("%s still has state of the first service: %s", name, has)
			}
		}
		return nil
	})
	return all
}

func (c *faultTest) kernelState() map[string]string {
	all := map[string]string{}
	for _, n := range c.nodes {
		all[n.Name] = n.shell(kernelStateScript).String() +
			"\nnetworks: " + strings.ReplaceAll(n.engine("network", "ls", "--format", "{{.Name}}").out, "docker_gwbridge\n", "")
		_, all[n.Name], _ = strings.Cut(all[n.Name], "\nstdout: ")
	}
	return all
}

func (c *faultTest) checkCleanup(t *testing.T, before map[string]string) {
	t.Helper()
	var after map[string]string
	for began := time.Now(); time.Since(began) < 20*time.Second; time.Sleep(500 * time.Millisecond) {
		if after = c.kernelState(); maps.Equal(before, after) {
			t.Logf("all state was removed after %s", time.Since(began).Round(time.Second))
			return
		}
	}
	for _, n := range c.nodes {
		if before[n.Name] != after[n.Name] {
			t.Errorf("%s still has kernel state of removed services. Before:\n%s\nAfter:\n%s", n.Name, before[n.Name], after[n.Name])
		}
	}
}

package managers

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/skep/skep/bench/process"
	"github.com/skep/skep/bench/scenario"
	"github.com/skep/skep/internal/lab/labtest"
	"github.com/skep/skep/internal/lib/backoff"
	"github.com/skep/skep/internal/swarm/agent/executor/sim"
	"github.com/skep/skep/internal/swarm/node"
)

// load is one run against existing managers.
type load struct {
	hosts, pids, steps   string
	metrics, profiles    string
	tidy                 bool
	nodes, joiners       int
	tasks, services      int
	networks, containers int
	bare                 bool
	rest, heartbeat      time.Duration
	timingFile, jsonFile string

	env        *scenario.Env
	managers   []*manager
	fleet      *fleet
	timing     sim.Timing
	wire       networkDevice
	names      []string // of the services
	networkIDs []string
	isSkep     bool
	started    int // expected number of running tasks
	seen       result
}

// manager is one of the managers under measurement.
type manager struct {
	host string
	api  *client.Client
	pid  int
	id   string
	dead bool
}

// NewLoad defines the flags of the scenario load, and returns the scenario.
func NewLoad(flags *flag.FlagSet, env *scenario.Env) scenario.Func {
	l := &load{env: env}
	flags.StringVar(&l.hosts, "H", "unix:///run/docker.sock", "the managers' sockets, as host,host")
	flags.StringVar(&l.pids, "pids", "", "the managers' processes, as pid,pid in the same order; empty: the processes that listen on the sockets")
	flags.StringVar(&l.metrics, "metrics", "", "the --metrics-addr of skep's managers, for -profiles, as host:port,host:port")
	flags.BoolVar(&l.tidy, "tidy", true, "remove the services and the nodes from the swarm at the end")
	l.sizeFlags(flags)
	flags.StringVar(&l.jsonFile, "json", "", "a file for the result")
	return l.measure
}

func (l *load) measure(ctx context.Context) (err error) {
	if l.timing, err = readTiming(l.timingFile); err != nil {
		return err
	}
	collectRarely()
	if err := takePriority(); err != nil {
		fmt.Fprintln(os.Stderr, "the simulated nodes get no priority, so they may wait for busy managers:", err)
	}
	if err := l.run(ctx); err != nil {
		return err
	}
	l.seen.print(os.Stdout)
	if l.jsonFile == "" {
		return nil
	}
	return writeJSON(l.jsonFile, l.seen)
}

// sizeFlags defines the flags that compare also has.
func (l *load) sizeFlags(flags *flag.FlagSet) {
	flags.IntVar(&l.nodes, "nodes", 500, "number of simulated nodes")
	flags.IntVar(&l.tasks, "tasks", 20000, "number of tasks")
	flags.IntVar(&l.services, "services", 200, "number of services")
	l.otherFlags(flags, defaultSteps)
}

func (l *load) otherFlags(flags *flag.FlagSet, steps string) {
	flags.IntVar(&l.joiners, "joiners", 64, "number of nodes that join concurrently")
	flags.IntVar(&l.networks, "networks", 200, "number of overlay networks; each service is in one of them")
	flags.BoolVar(&l.bare, "bare", false, "services have no networks and ports, and nodes show no containers of tasks")
	flags.IntVar(&l.containers, "containers", 0, "number of containers of each simulated engine, for the step list")
	flags.DurationVar(&l.rest, "rest", 30*time.Second, "duration of the step rest")
	flags.DurationVar(&l.heartbeat, "heartbeat", 0, "heartbeat period to set in the swarm before the nodes join; 0: no change")
	flags.StringVar(&l.profiles, "profiles", "", "directory for profiles of skep's managers, one for each step")
	flags.StringVar(&l.timingFile, "timing", "", "file of skep-bench timing with the start times of tasks; empty: tasks start immediately")
	flags.StringVar(&l.steps, "steps", steps, "the steps to run once the nodes have joined, from "+allSteps()+"; list works only with skep, and kill sends SIGKILL to the leader")
}

// args returns the same flags for another process.
func (l *load) args() []string {
	return []string{
		"-nodes", strconv.Itoa(l.nodes), "-tasks", strconv.Itoa(l.tasks), "-services", strconv.Itoa(l.services),
		"-joiners", strconv.Itoa(l.joiners), "-containers", strconv.Itoa(l.containers), "-rest", l.rest.String(),
		"-networks", strconv.Itoa(l.networks), "-bare=" + strconv.FormatBool(l.bare),
		"-heartbeat", l.heartbeat.String(), "-timing", l.timingFile, "-profiles", l.profiles, "-steps", l.steps,
	}
}

func (l *load) run(ctx context.Context) (err error) {
	todo, err := chosen(l.steps)
	if err != nil {
		return err
	}
	if l.nodes < 1 || l.services < 1 || l.tasks < l.services {
		return errors.New("there must be a node, a service, and a task for each service")
	}
	if l.bare {
		l.networks = 0
	}
	l.tasks -= l.tasks % l.services // all services have the same size
	if err := l.connect(ctx); err != nil {
		return err
	}
	if l.fleet, err = newFleet(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer func() {
		cancel()
		err = errors.Join(err, l.fleet.close())
		if l.tidy {
			err = errors.Join(err, l.cleanUp())
		}
	}()
	for _, s := range append([]step{{"join", (*load).join}}, todo...) {
		fmt.Fprintf(os.Stderr, "%s %s\n", time.Now().Format(time.TimeOnly), s.name)
		profiled, err := l.profile(ctx, s.name)
		if err != nil {
			return err
		}
		if err := errors.Join(s.run(l, ctx), profiled()); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
	}
	return nil
}

// connect connects to the managers and finds their processes.
func (l *load) connect(ctx context.Context) error {
	pids := strings.Split(l.pids, ",")
	hosts := strings.Split(l.hosts, ",")
	if l.pids != "" && len(pids) != len(hosts) {
		return fmt.Errorf("-pids names %d processes for %d managers", len(pids), len(hosts))
	}
	for i, host := range hosts {
		m := &manager{host: host}
		var err error
		if l.pids != "" {
			m.pid, err = strconv.Atoi(pids[i])
		} else if path, ok := strings.CutPrefix(host, "unix://"); ok {
			if m.pid, err = labtest.ServerOf(path); err == nil && m.pid == 1 {
				err = errors.New("systemd has opened the socket: name the manager's process with -pids")
			}
		} else {
			err = errors.New("it has no unix socket: name its process with -pids")
		}
		if err != nil {
			return fmt.Errorf("find the process of %s: %w", host, err)
		}
		if m.api, err = client.New(client.WithHost(host)); err != nil {
			return err
		}
		info, err := m.api.Info(ctx, client.InfoOptions{})
		if err != nil {
			return err
		}
		if !info.Info.Swarm.ControlAvailable {
			return fmt.Errorf("%s is not a manager of a swarm: run docker swarm init there", host)
		}
		m.id = info.Info.Swarm.NodeID
		l.managers = append(l.managers, m)
	}
	// The API of a skep daemon reports the version of its engine, so ask the executable.
	name, err := exec.CommandContext(ctx, fmt.Sprintf("/proc/%d/exe", l.managers[0].pid), "--version").Output()
	if err != nil {
		return fmt.Errorf("ask the program of %s for its version, which takes its user's rights: %w", hosts[0], err)
	}
	l.isSkep = !strings.HasPrefix(string(name), "Docker")
	l.seen = result{
		Managers: fmt.Sprintf("%d × %s", len(l.managers), strings.TrimSpace(string(name))), Machine: process.Machine(), At: time.Now().UTC().Truncate(time.Second),
		Nodes: l.nodes, Tasks: l.tasks, Services: l.services, Networks: l.networks,
	}
	return nil
}

// join is the first step: it adds the simulated nodes.
func (l *load) join(ctx context.Context) error {
	is, err := l.api().SwarmInspect(ctx, client.SwarmInspectOptions{})
	if err != nil {
		return err
	}
	if l.heartbeat > 0 {
		is.Swarm.Spec.Dispatcher.HeartbeatPeriod = l.heartbeat
		if _, err := l.api().SwarmUpdate(ctx, client.SwarmUpdateOptions{Version: is.Swarm.Version, Spec: is.Swarm.Spec}); err != nil {
			return fmt.Errorf("set the heartbeat period: %w", err)
		}
	}
	info, err := l.api().Info(ctx, client.InfoOptions{})
	if err != nil {
		return err
	}
	to := node.JoinRequest{Token: is.Swarm.JoinTokens.Worker}
	for _, m := range info.Info.Swarm.RemoteManagers {
		to.RemoteAddrs = append(to.RemoteAddrs, m.Addr)
	}
	if len(to.RemoteAddrs) == 0 {
		return errors.New("the swarm reports no address of a manager")
	}
	if l.wire, err = deviceTo(to.RemoteAddrs[0]); err != nil {
		return err
	}
	if err := l.createNetworks(ctx); err != nil {
		return err
	}
	// Docker's managers neither send networks to nodes nor follow their containers.
	with := equipment{
		timing: l.timing, containers: l.containers, overlay: !l.isSkep && !l.bare,
		networks: l.isSkep && !l.bare, engine: l.isSkep && (!l.bare || l.containers > 0),
	}
	took, used, err := l.meter(func() error {
		if err := l.fleet.join(ctx, l.nodes, l.joiners, with, to); err != nil {
			return err
		}
		return untilSparingly(ctx, l.ready)
	})
	if err != nil {
		return err
	}
	l.record(joined, float64(l.nodes)/took.Seconds(), "", true)
	l.recordTime(joinedBy, used)
	return l.recordMemory(withNodes)
}

// ready returns an error until all simulated nodes are ready.
func (l *load) ready(ctx context.Context) error {
	list, err := l.api().NodeList(ctx, client.NodeListOptions{})
	if err != nil {
		return err
	}
	ready := 0
	for _, n := range list.Items {
		if n.Description.Engine.Labels[label] != "" && n.Status.State == swarm.NodeStateReady {
			ready++
		}
	}
	if ready < l.nodes {
		return fmt.Errorf("%d of %d nodes are ready", ready, l.nodes)
	}
	return nil
}

// api returns the client of the first running manager.
func (l *load) api() *client.Client {
	return l.managers[slices.IndexFunc(l.managers, func(m *manager) bool { return !m.dead })].api
}

func (l *load) record(what string, value float64, unit string, more bool) {
	f := figure{What: what, Value: value, Unit: unit, More: more}
	fmt.Fprintf(os.Stderr, "  %s: %s\n", what, f)
	l.seen.Figures = append(l.seen.Figures, f)
}

func (l *load) recordTime(what string, took time.Duration) {
	l.record(what, took.Seconds(), "s", false)
}

// usage returns the total processor time of the running managers, and the memory of the manager that uses most.
func (l *load) usage() (all process.Usage, _ error) {
	for _, m := range l.managers {
		if m.dead {
			continue
		}
		u, err := process.UsageOf(m.pid)
		if err != nil {
			return all, err
		}
		all.Processor += u.Processor
		all.Memory, all.PeakMemory = max(all.Memory, u.Memory), max(all.PeakMemory, u.PeakMemory)
	}
	return all, nil
}

// meter calls do, and returns its duration and the processor time that the managers have used meanwhile.
func (l *load) meter(do func() error) (took, used time.Duration, _ error) {
	before, beforeErr := l.usage()
	began := time.Now()
	err := do()
	took = time.Since(began)
	after, afterErr := l.usage()
	return took, after.Processor - before.Processor, errors.Join(beforeErr, err, afterErr)
}

// recordMemory records the memory of the manager that uses most.
func (l *load) recordMemory(when string) error {
	u, err := l.usage()
	if err != nil {
		return err
	}
	if when == withTasks {
		defer l.record("highest memory of a manager until then", process.MiB(u.PeakMemory), "MiB", false)
	}
	l.record("memory of a manager "+when, process.MiB(u.Memory), "MiB", false)
	return nil
}

// cleanUp removes the run's services, networks and nodes from the swarm.
func (l *load) cleanUp() error {
	ctx, cancel := context.WithTimeout(context.Background(), changeTimeout)
	defer cancel()
	var errs []error
	for _, name := range l.names {
		_, err := l.api().ServiceRemove(ctx, name, client.ServiceRemoveOptions{})
		errs = append(errs, err)
	}
	for _, id := range l.networkIDs {
		errs = append(errs, until(ctx, 100*time.Millisecond, func(ctx context.Context) error { // tasks take time to go
			_, err := l.api().NetworkRemove(ctx, id, client.NetworkRemoveOptions{})
			return err
		}))
	}
	list, err := l.api().NodeList(ctx, client.NodeListOptions{})
	errs = append(errs, err)
	for _, n := range list.Items {
		if n.Description.Engine.Labels[label] != "" {
			_, err := l.api().NodeRemove(ctx, n.ID, client.NodeRemoveOptions{Force: true})
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// changeTimeout bounds each change in the swarm.
const changeTimeout = 20 * time.Minute

// until retries until changeTimeout has passed.
func until(ctx context.Context, pause time.Duration, try func(context.Context) error) error {
	return scenario.Poll(ctx, pause, changeTimeout, try)
}

// untilSparingly is until for expensive checks: they take at most a tenth of the time.
func untilSparingly(ctx context.Context, try func(context.Context) error) error {
	return until(ctx, 10*time.Millisecond, func(ctx context.Context) error {
		began := time.Now()
		err := try(ctx)
		if err != nil {
			_ = backoff.Sleep(ctx, min(9*time.Since(began), time.Second)) // until notices the end of ctx
		}
		return err
	})
}

// Package info describes a cluster as if it were one engine: docker info, disk usage and metrics.
package info

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/registry"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/api/types/system"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/lib/version"
	"github.com/skep/skep/internal/multiengine/events"
	"github.com/skep/skep/internal/multiengine/placement"
	"github.com/skep/skep/internal/multiengine/reschedule"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/multiengine/writebuffer"
)

// ServerVersion is the version that skep reports in place of an engine's version.
const ServerVersion = "skep/" + version.Version

// standaloneVersion is the last version of standalone Docker Swarm.
const standaloneVersion = "swarm/1.2.9"

// Config configures a Reporter. The fields are described in cluster.Config.
type Config struct {
	Role         func() (role, primary string)
	Experimental bool
	// CountImages returns the number of different images.
	CountImages func() int
}

// Reporter answers requests about the cluster as a whole. Its methods are safe for concurrent use.
type Reporter struct {
	cfg         Config
	cluster     *state.Cluster
	events      *events.Broker
	rescheduler *reschedule.Rescheduler
	responses   writebuffer.Pool

	mu    sync.Mutex
	infos map[*state.Member]*infoCache // guarded by mu
}

// New returns the Reporter of a cluster.
func New(c *state.Cluster, events *events.Broker, rescheduler *reschedule.Rescheduler, cfg Config) *Reporter {
	return &Reporter{cfg: cfg, cluster: c, events: events, rescheduler: rescheduler, infos: map[*state.Member]*infoCache{}}
}

// Info describes the cluster as a single engine. Numbers are sums over all engines; flags are
// set only if clients can rely on the feature. SystemStatus lists the engines, which the CLI
// prints line by line.
func (s *Reporter) Info() system.Info {
	info, engines := s.summary()
	for _, s := range engines {
		info.SystemStatus = append(info.SystemStatus, s.rows...)
	}
	return info
}

// WriteInfo writes the result of Info as JSON. The engines' rows are cached in encoded form,
// because for a thousand engines they take half a megabyte.
func (s *Reporter) WriteInfo(w io.Writer) error {
	info, engines := s.summary()
	out := s.responses.Get(w)
	defer s.responses.Put(out)
	// SystemStatus must be the last field, so that the engines' rows can be appended.
	head, err := json.Marshal(struct {
		*system.Info
		SystemStatus [][2]string
	}{&info, info.SystemStatus})
	if err != nil {
		return fmt.Errorf("encode info: %w", err)
	}
	const end = "]}"
	_, _ = out.Write(head[:len(head)-len(end)]) // Flush returns the error
	for _, s := range engines {
		_ = out.WriteByte(',')
		_, _ = out.Write(s.encoded)
	}
	_, _ = out.WriteString(end + "\n")
	return out.Flush()
}

// summary returns Info without the engines' rows, and the status of each engine to create them
// from.
func (s *Reporter) summary() (system.Info, []*engineStatus) {
	hostname, _ := os.Hostname()
	listeners, _ := s.events.Backlog()
	info := system.Info{
		ID: "skep-" + hostname, Name: hostname, ServerVersion: ServerVersion,
		OSType: "linux", OperatingSystem: runtime.GOOS, Architecture: unameMachine(runtime.GOARCH), KernelVersion: kernelVersion(),
		MemoryLimit: true, SwapLimit: true, CPUCfsPeriod: true, CPUCfsQuota: true, CPUShares: true, CPUSet: true,
		PidsLimit: true, IPv4Forwarding: true, OomKillDisable: true,
		HTTPProxy: os.Getenv("http_proxy"), HTTPSProxy: os.Getenv("https_proxy"), NoProxy: os.Getenv("no_proxy"),
		NEventsListener: listeners, NGoroutines: runtime.NumGoroutine(),
		SystemTime:     time.Now().Format(time.RFC3339Nano),
		RegistryConfig: &registry.ServiceConfig{},
		Swarm:          swarm.Info{LocalNodeState: swarm.LocalNodeStateInactive},
		Labels:         []string{},
		// This only informs clients, as in standalone Swarm.
		ExperimentalBuild: s.cfg.Experimental,
	}
	if s.cluster.Config.StandaloneSwarm {
		info.ServerVersion = standaloneVersion
	}
	members, engines := s.engineStatuses()
	for _, status := range engines {
		info.Containers += status.Containers
		info.ContainersRunning += status.ContainersRunning
		info.ContainersPaused += status.ContainersPaused
		info.ContainersStopped += status.ContainersStopped
		info.Images += status.Images
		info.NCPU += int(status.NanoCPUs / state.NanoCPU)
		info.MemTotal += status.MemoryBytes
	}
	if s.cluster.Config.RunHere {
		info.Images = s.cfg.CountImages() // on one engine, this is the length of the list
	}
	info.SystemStatus = append(s.roleRows(), [][2]string{
		{"Strategy", s.cluster.Config.Policy.Strategy()},
		{"Filters", strings.Join(s.cluster.Config.Policy.Filters(), ", ")},
		{"Nodes", strconv.Itoa(len(members))},
	}...)
	return info, engines
}

// engineStatuses returns all members and the status of each.
func (s *Reporter) engineStatuses() ([]*state.Member, []*engineStatus) {
	members := s.cluster.Members()
	caches, statuses := make([]*infoCache, len(members)), make([]*engineStatus, len(members))
	s.mu.Lock()
	for i, m := range members {
		if s.infos[m] == nil {
			s.infos[m] = &infoCache{}
		}
		caches[i] = s.infos[m]
	}
	if len(s.infos) > len(members) { // some members have left
		s.infos = make(map[*state.Member]*infoCache, len(members))
		for i, m := range members {
			s.infos[m] = caches[i]
		}
	}
	s.mu.Unlock()
	for i, m := range members {
		statuses[i] = caches[i].get(m, s.cluster.CountTasks(m), s.cluster.Config.Policy)
	}
	return members, statuses
}

// roleRows returns this manager's role and, if it is not the primary, the primary's address.
func (s *Reporter) roleRows() [][2]string {
	role, primary := "primary", ""
	if s.cfg.Role != nil {
		role, primary = s.cfg.Role()
	}
	rows := [][2]string{{"Role", role}}
	if role != "primary" {
		if primary == "" {
			primary = "(unknown)"
		}
		rows = append(rows, [2]string{"Primary", primary})
	}
	return rows
}

// infoCache caches an engine's part of Info until the engine changes. Dashboards query it
// often, and of a thousand engines few change between two queries.
type infoCache struct {
	mu     sync.Mutex
	view   uint64           // version of the member that cached was computed from; guarded by mu
	status engine.Status    // engine status that cached was computed from; guarded by mu
	tasks  state.TaskCounts // likewise; guarded by mu
	cached *engineStatus    // nil if not computed yet; never modified; guarded by mu
}

// get returns the engine's part of Info and recomputes it if the engine has changed.
func (i *infoCache) get(m *state.Member, tasks state.TaskCounts, policy *placement.Policy) *engineStatus {
	// Read the versions before the data, so that a concurrent change is noticed by the next
	// call.
	view, status := m.Version(), m.Status()
	i.mu.Lock()
	defer i.mu.Unlock()
	same := i.cached != nil && view == i.view && tasks == i.tasks && status.Err == nil && i.status.Err == nil &&
		status.State == i.status.State && status.Updated.Equal(i.status.Updated)
	if !same {
		i.view, i.status, i.tasks, i.cached = view, status, tasks, newEngineStatus(m, tasks, policy)
	}
	return i.cached
}

// unameMachine converts a Go architecture to the name that uname reports.
func unameMachine(goarch string) string {
	switch goarch {
	case "amd64":
		return "x86_64"
	case "arm64":
		return "aarch64"
	default:
		return goarch
	}
}

func kernelVersion() string {
	b, err := os.ReadFile("/proc/sys/kernel/osrelease")
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(b))
}

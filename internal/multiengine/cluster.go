package multiengine

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"log/slog"
	"sync"
	"time"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/builds"
	"github.com/skep/skep/internal/multiengine/containers"
	"github.com/skep/skep/internal/multiengine/create"
	"github.com/skep/skep/internal/multiengine/events"
	"github.com/skep/skep/internal/multiengine/images"
	"github.com/skep/skep/internal/multiengine/info"
	"github.com/skep/skep/internal/multiengine/networks"
	"github.com/skep/skep/internal/multiengine/placement"
	"github.com/skep/skep/internal/multiengine/reschedule"
	"github.com/skep/skep/internal/multiengine/state"
	"github.com/skep/skep/internal/multiengine/volumes"
)

// Config configures a Cluster.
type Config struct {
	Policy *placement.Policy
	TLS    *tls.Config // for connections to engines; nil for plaintext
	Logger *slog.Logger
	Dial   engine.DialFunc // nil to dial over the network

	// CreateRetry is how often a failed create is retried, on another engine if one is
	// suitable. Errors in the request itself are not retried.
	CreateRetry int

	RefreshMin, RefreshMax time.Duration
	ProbeInterval          time.Duration
	FailureRetry           int

	// ListRefresh selects the lists for which the inventory is refreshed first.
	ListRefresh containers.ListRefresh

	// RescheduleAfter is how long an engine must be unreachable before its containers with
	// the policy on-node-failure are recreated on other engines; default 4 s. It is five
	// times as long for an engine that this manager has never connected to.
	RescheduleAfter time.Duration
	// Store persists the state of rescheduling across restarts; nil to persist
	// nothing. It must not be shared with another cluster. A swarm uses its own records instead.
	RescheduleStore reschedule.Store
	// ImageRecords is like RescheduleStore, for the names of images.
	ImageRecords images.RecordStore
	// Term reports whether this manager may now reschedule and remove containers on its own
	// initiative. It returns a context for these operations, with which no further requests
	// are sent to engines once the leadership term is over. Nil means always.
	Term func(context.Context) (_ context.Context, acting bool)

	// Role returns this manager's role for [info.Reporter.Info]: "primary", or "replica" with the
	// primary's address, which is empty if unknown. Nil means that this is the only manager,
	// and so the primary.
	Role func() (role, primary string)

	// NodeAttributes, if set, returns additional properties of the engine at an address.
	// [Cluster.NodeAttributesChanged] must be called when they change.
	NodeAttributes func(address string) *state.NodeAttributes
	// Swarm is set if the engines are nodes of a swarm. NodeAttributes then identifies them and
	// reports the resources reserved by tasks, and only the swarm may change the containers of tasks.
	// [reschedule.Rescheduler.Trigger] must be called when its records have changed.
	Swarm state.Swarm
	// OwnNode returns the ID of this manager's node in a swarm. It may be nil.
	OwnNode func() string
	// RunHere keeps new containers, local volumes and local networks on OwnNode, unless their requests say otherwise.
	// Without it, only containers that use parts of the machine stay there. It also keeps prunes, and removals of
	// volumes, networks and images by a plain name, away from the objects of other nodes.
	RunHere bool
	// OnRequest is passed to engine.Config.
	OnRequest func(context.Context, *engine.Engine, *engine.Request, int, error)
	// OnChange, if set, is called after the state or the inventory of an engine has changed. It must not block.
	OnChange func(*engine.Engine)
	// Experimental is reported by [info.Reporter.Info]; it has no other effect.
	Experimental bool
	// NodeNames makes lists, events and other responses show the names of objects on one
	// engine as NODE/name, as standalone Docker Swarm does. By default they show the names
	// that clients have given.
	NodeNames bool
	// StandaloneSwarm answers like standalone Docker Swarm where skep differs from it; see
	// docs/manage/from-standalone-swarm.md.
	StandaloneSwarm bool
}

// Cluster presents many engines as one. It has the state that its parts share, and a field for each
// part. All their methods are safe for concurrent use.
type Cluster struct {
	*state.Cluster

	Broker      *events.Broker
	Images      *images.Images
	Networks    *networks.Networks
	Volumes     *volumes.Volumes
	Builds      *builds.Builds
	Containers  *containers.Containers
	Creator     *create.Creator
	Rescheduler *reschedule.Rescheduler
	Reporter    *info.Reporter
}

// New returns a cluster without engines.
func New(cfg Config) (*Cluster, error) {
	c := &Cluster{}
	onChange := func(e *engine.Engine) {
		c.Images.EngineChanged(e)
		if cfg.OnChange != nil {
			cfg.OnChange(e)
		}
	}
	var err error
	c.Cluster, err = state.New(state.Config{
		Policy: cfg.Policy, TLS: cfg.TLS, Logger: cfg.Logger, Dial: cfg.Dial,
		RefreshMin: cfg.RefreshMin, RefreshMax: cfg.RefreshMax,
		ProbeInterval: cfg.ProbeInterval, FailureRetry: cfg.FailureRetry,
		NodeAttributes: cfg.NodeAttributes, Swarm: cfg.Swarm, OnRequest: cfg.OnRequest, OnChange: onChange,
		NodeNames: cfg.NodeNames, StandaloneSwarm: cfg.StandaloneSwarm, Observer: (*clusterObserver)(c),
		OwnNode: cfg.OwnNode, RunHere: cfg.RunHere,
	})
	if err != nil {
		return nil, err
	}
	c.Broker = events.New(c.Cluster)
	c.Images = images.New(c.Cluster, cfg.ImageRecords)
	c.Networks = networks.New(c.Cluster, networks.Config{Attached: (*clusterObserver)(c).recordNetwork})
	c.Volumes = volumes.New(c.Cluster)
	c.Builds = builds.New(c.Cluster, c.Networks)
	c.Containers = containers.New(c.Cluster, c.Images, cfg.ListRefresh)
	c.Creator = create.New(c.Cluster, c.Images, c.Networks, c.Containers, create.Config{
		Retries: cfg.CreateRetry, Observer: (*clusterObserver)(c),
	})
	c.Rescheduler, err = reschedule.New(c.Cluster, c.Creator, c.Networks, c.Broker, reschedule.Config{
		After: cfg.RescheduleAfter, Store: cfg.RescheduleStore, Term: cfg.Term,
	})
	c.Reporter = info.New(c.Cluster, c.Broker, c.Rescheduler, info.Config{
		Role: cfg.Role, Experimental: cfg.Experimental, CountImages: c.Images.Count,
	})
	return c, err
}

// Run applies the lists of engine addresses from discovery until ctx is done, then disconnects
// all engines. It keeps the last list if the channel is closed.
func (c *Cluster) Run(ctx context.Context, lists <-chan []string) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { c.Images.Run(ctx) })
	wg.Go(func() { c.Rescheduler.Run(ctx) })
	c.Cluster.Run(ctx, lists)
}

// clusterObserver notifies the parts of a Cluster of what happens in others.
type clusterObserver Cluster

func (o *clusterObserver) EnginesChanged() { o.Rescheduler.Trigger() }

func (o *clusterObserver) EngineRemoved(e *engine.Engine) { o.Rescheduler.EngineRemoved(e) }

func (o *clusterObserver) EngineState(e *engine.Engine, from, to engine.State) {
	o.Broker.EngineState(e, from, to)
	o.Rescheduler.Trigger()
}

func (o *clusterObserver) EngineContainers(e *engine.Engine, put, gone []*engine.Container) {
	o.Rescheduler.EngineContainers(e, put, gone)
}

func (o *clusterObserver) EngineEvent(e *engine.Engine, ev engine.Event) {
	o.Images.EngineEvent(e, ev)
	o.Broker.EngineEvent(e, ev)
}

func (o *clusterObserver) ContainerCreated(e *engine.Engine, id string, r *create.Request) {
	o.Rescheduler.ContainerCreated(e, id, r)
}

func (o *clusterObserver) RecordContainer(ctx context.Context, e *engine.Engine, id string, r *create.Request) error {
	return o.Rescheduler.RecordContainer(ctx, e, id, r)
}

func (o *clusterObserver) recordNetwork(ctx context.Context, c *state.Container, name string, endpoint json.RawMessage) error {
	return o.Rescheduler.RecordNetwork(ctx, c, name, endpoint)
}

func (o *clusterObserver) CreateFailed(e *engine.Engine, swarmID string, err error) {
	o.Rescheduler.CreateFailed(e, swarmID, err)
}

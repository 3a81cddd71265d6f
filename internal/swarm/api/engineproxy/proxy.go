package engineproxy

import (
	"cmp"
	"context"
	"crypto/tls"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/registryauth"
	"github.com/skep/skep/internal/lib/audit"
	"github.com/skep/skep/internal/lib/panics"
	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/api/eventfeed"
	"github.com/skep/skep/internal/swarm/api/historyapi"
	"github.com/skep/skep/internal/swarm/api/logapi"
	"github.com/skep/skep/internal/swarm/api/serviceimage"
	"github.com/skep/skep/internal/swarm/api/swarmapi"
	"github.com/skep/skep/internal/swarm/api/userapi"
	"github.com/skep/skep/internal/swarm/model/doctorreport"
	"github.com/skep/skep/internal/swarm/model/drainstatus"
	"github.com/skep/skep/internal/swarm/model/netreport"
	"github.com/skep/skep/internal/swarm/model/oneoff"
	"github.com/skep/skep/internal/swarm/model/snapshot"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
	"github.com/skep/skep/internal/swarm/model/wire"
)

// Config configures a Proxy.
type Config struct {
	// Engine is the address of the local engine: unix:///path, or tcp://host:port.
	Engine string
	TLS    *tls.Config // for the engine; nil for plaintext
	Node   swarmapi.Node
	// Managers guard the data of services in requests that go to this engine alone. Nil passes those on unchecked.
	Managers Managers
	// SwarmEngine handles requests about all engines while this node is a manager; nil if it
	// never does.
	SwarmEngine SwarmEngine
	// OnlyAllEngines refuses requests while this node is no manager, because clients would take the answers of
	// one engine for those of all.
	OnlyAllEngines bool
	// Networks ensures that the engine has the swarm network with this name, if there is
	// one that is attachable, until release is called. Nil if the engine has no swarm
	// networks.
	Networks func(ctx context.Context, name string) (release func(), err error)
	// CheckStart returns an error if users must not start or restart a container of the engine. It may be nil.
	CheckStart func(ctx context.Context, container string, restart bool) error
	// HoldThawed is the Hold of this machine's freezer. It may be nil.
	HoldThawed func(ctx context.Context, containerID string) (held context.Context, release func())
	// UserEngines has the containers and volumes for the checks of users; nil if all are admins or readers.
	UserEngines userapi.Engines
	// Images has the images of all engines for services; nil if none are known.
	Images serviceimage.Engines
	// PreferLocalImages skips the registry for images of services that the swarm has.
	PreferLocalImages bool
	// Login has this machine's logins to registries; may be nil.
	Login  registryauth.Helpers
	Doctor Doctor
	// Volumes serves the paths below volumecopy.Prefix, to managers only. It may be nil.
	Volumes http.Handler
	// Routers have further routes at paths that swarmapi.Owns.
	Routers []dockerapi.Router
	// Options configure the middleware. New sets APIVersion, MaxVersion, Permit and Audit.TaskOf.
	Options dockerapi.Options
	Logger  *slog.Logger // nil discards
}

// Proxy is the Docker API of one engine in a swarm. It is a complete handler, with all
// middleware, for a dockerapi.Server. It limits each request to the access.User in its context.
type Proxy struct {
	engine     *upstream
	registries *registries
	images     *serviceimage.Resolver
	node       swarmapi.Node
	managers   Managers
	swarm      *swarmapi.Router
	feed       *eventfeed.Feed
	allEngines SwarmEngine
	onlyAll    bool // see Config.OnlyAllEngines
	logger     *slog.Logger
	networks   func(ctx context.Context, name string) (release func(), err error)
	checkStart func(ctx context.Context, container string, restart bool) error
	holdThawed func(ctx context.Context, containerID string) (held context.Context, release func())
	examiner   Doctor
	volumes    http.Handler
	auditLog   *audit.Log
	cutExecs   *dockerapi.CutExecs
	lastPing   atomic.Pointer[http.Header] // of the engine's last response to a ping; nil before
	handler    http.Handler                // all routes, with middleware
	routes     http.Handler                // the swarm's routes only
}

// New returns a Proxy. Its Run method must run for clients to receive swarm events.
func New(cfg Config) (*Proxy, error) {
	address, err := engine.ParseAddress(cfg.Engine)
	if err != nil {
		return nil, err
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	upstream := newUpstream(address, cfg.TLS)
	p := &Proxy{
		engine: upstream, node: cfg.Node, volumes: cfg.Volumes, onlyAll: cfg.OnlyAllEngines, checkStart: cfg.CheckStart,
		managers: cfg.Managers, examiner: cfg.Doctor, logger: cfg.Logger, holdThawed: cfg.HoldThawed,
		feed: eventfeed.New(cfg.Node, cfg.Logger), allEngines: cfg.SwarmEngine, networks: cfg.Networks,
	}
	p.registries = &registries{engine: upstream, helpers: cfg.Login, unreachable: map[string]outage{}}
	p.images = &serviceimage.Resolver{Registry: p.registries, Engines: cfg.Images, PreferLocal: cfg.PreferLocalImages}
	scoped := userapi.Node{Node: cfg.Node, Engines: cfg.UserEngines}
	p.swarm = swarmapi.New(scoped, p.images)
	users := userapi.New(scoped, p.swarm, http.HandlerFunc(p.route))
	options := cfg.Options
	options.Permit = users.Permit
	options.APIVersion = p.apiVersion
	options.Audit.TaskOf = upstream.taskOf
	p.auditLog, p.cutExecs = options.Audit.Log, options.CutExecs
	// On workers, clients use the engine's API versions, which may be newer than any that
	// skep knows. On managers, checkVersion refuses those.
	options.MaxVersion = apiversion.Version{Major: 1, Minor: 999}
	if options.Logger == nil {
		options.Logger = cfg.Logger
	}
	routers := []dockerapi.Router{
		p.swarm,
		logapi.Router{Node: scoped},
		historyapi.Router{Node: scoped, Images: p.images},
	}
	p.routes = dockerapi.Routes(options, append(routers, cfg.Routers...)...)
	p.handler = dockerapi.Guard(options, users)
	return p, nil
}

// Images returns the resolver for the images of services.
func (p *Proxy) Images() *serviceimage.Resolver { return p.images }

func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) { p.handler.ServeHTTP(w, r) }

// Run receives the swarm's events until ctx is done, and then closes idle connections to
// the engine. Requests may be served before and after.
func (p *Proxy) Run(ctx context.Context) error {
	defer p.engine.transport.CloseIdleConnections()
	return panics.Retry(ctx, panics.Work{Name: "publish events"}, p.feed.Run)
}

// route passes a request to its handler and writes the error that the handler returns.
func (p *Proxy) route(w http.ResponseWriter, r *http.Request) {
	_, path, _ := apiversion.CutPath(r.URL.Path)
	answer, lasting := p.handlerOf(r.Method, path)
	// A closed write side does not mean that the client has disconnected, and neither
	// does an expired timeout: the error must be written in both cases.
	user := r.WithContext(context.WithoutCancel(r.Context()))
	if !lasting {
		ctx, cancel := shortContext(r)
		defer cancel()
		r = r.WithContext(ctx)
	}
	err := cmp.Or(p.checkVersion(r), p.checkAllEngines(path))
	if err == nil {
		err = p.refuseCompose(r, path)
	}
	if err == nil {
		err = answer(w, r)
	}
	if err != nil {
		dockerapi.WriteError(w, user, err)
	}
}

type answerer func(http.ResponseWriter, *http.Request) error

// handlerOf returns the handler for a path. It also reports whether responses may last as
// long as the client wants; all others have a timeout.
func (p *Proxy) handlerOf(method, path string) (answer answerer, lasting bool) {
	network, isNetwork := strings.CutPrefix(path, "/networks/")
	switch {
	case swarmapi.Owns(path):
		return func(w http.ResponseWriter, r *http.Request) error {
			p.routes.ServeHTTP(w, r)
			return nil
		}, isLasting(method, path)
	case path == "/_ping" && (method == http.MethodGet || method == http.MethodHead):
		return p.ping, false
	case method == http.MethodGet && path == "/version":
		return p.version, false
	case method == http.MethodGet && path == access.SelfPath:
		return serveSelf, false
	case path == netreport.Path && (method == http.MethodGet || method == http.MethodPost):
		return p.doctor, false
	case path == doctorreport.Path && method == http.MethodGet:
		return serveExamination(p.examiner.Report), false
	case isLookup(method, path) && p.swarm.Manages():
		return p.registries.serveLookup, false
	case method == http.MethodGet && path == "/info":
		return p.info, false
	case method == http.MethodGet && path == "/events":
		return p.events, true
	case method == http.MethodGet && (path == "/networks" || path == "/networks/"):
		return p.listNetworks, false
	case method == http.MethodPost && path == "/networks/create":
		return p.createNetwork, false
	case method == http.MethodPost && path == "/networks/prune":
		return p.pruneNetworks, false
	case method == http.MethodGet && isNetwork:
		return func(w http.ResponseWriter, r *http.Request) error { return p.inspectNetwork(w, r, network) }, false
	case method == http.MethodDelete && isNetwork:
		return func(w http.ResponseWriter, r *http.Request) error { return p.removeNetwork(w, r, network) }, false
	default:
		return p.forward, true
	}
}

// isLasting reports whether a request of the swarm's API may take any time.
func isLasting(method, path string) bool {
	suffixes := []string{"/logs", oneoff.RunSuffix, volumestatus.ExportSuffix, volumestatus.FailoverSuffix, volumestatus.UseOlderSuffix}
	for _, suffix := range suffixes {
		if strings.HasSuffix(path, suffix) {
			return true
		}
	}
	return path == wire.WatchPath || method == http.MethodPut || strings.HasPrefix(path, drainstatus.Path) ||
		strings.HasPrefix(path, snapshot.Path+"/")
}

// serveSelf answers with the client's own role and grant.
func serveSelf(w http.ResponseWriter, r *http.Request) error {
	admin := &access.User{Name: dockerapi.UserOf(r.Context()), Role: access.Admin}
	return dockerapi.WriteJSON(w, http.StatusOK, cmp.Or(access.UserOf(r.Context()), admin))
}

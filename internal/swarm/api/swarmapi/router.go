package swarmapi

import (
	"context"
	"net/http"
	"strconv"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/access/users"
	"github.com/skep/skep/internal/swarm/api/managercall"
	"github.com/skep/skep/internal/swarm/api/serviceimage"
	"github.com/skep/skep/internal/swarm/api/swarmapi/convert"
	"github.com/skep/skep/internal/swarm/model/drainstatus"
	"github.com/skep/skep/internal/swarm/model/history"
	"github.com/skep/skep/internal/swarm/model/snapshot"
	"github.com/skep/skep/internal/swarm/model/swarmstatus"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
	"github.com/skep/skep/internal/swarm/model/wire"
	"github.com/skep/skep/internal/swarm/ops/notify/receiver"
)

// Router has the swarm mode routes of a node, whether or not it is in a swarm.
type Router struct {
	node   Node
	images *serviceimage.Resolver
}

// New returns a router for a node. Without a resolver, each node resolves the images of
// services on its own.
func New(node Node, images *serviceimage.Resolver) *Router { return &Router{node, images} }

// Owns reports whether a path, without its API version, belongs to swarm mode. Such
// requests are never sent to an engine, even if no route matches.
func Owns(path string) bool {
	first, _, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	switch first {
	case "swarm", "nodes", "secrets", "configs", "services", "tasks":
		return true
	}
	if strings.HasPrefix(path+"/", users.Path+"/") || strings.HasPrefix(path+"/", drainstatus.Path+"/") ||
		strings.HasPrefix(path, history.StacksPath+"/") || path == volumestatus.FindPath || path == swarmstatus.Path {
		return true
	}
	return path == wire.WatchPath || path == wire.LogsPath || path == wire.ImageCheckPath || strings.HasPrefix(path+"/", snapshot.Path+"/") ||
		strings.HasPrefix(path+"/", volumestatus.Path+"/") || strings.HasPrefix(path+"/", receiver.Path+"/")
}

// Routes implements dockerapi.Router.
func (s *Router) Routes() []dockerapi.Route {
	const get, post, remove = http.MethodGet, http.MethodPost, http.MethodDelete
	secrets, configs := since(apiversion.Version{Major: 1, Minor: 25}), since(apiversion.Version{Major: 1, Minor: 30})
	return []dockerapi.Route{
		{Method: post, Path: "/swarm/init", Handler: s.initSwarm},
		{Method: post, Path: "/swarm/join", Handler: s.joinSwarm},
		{Method: post, Path: "/swarm/leave", Handler: s.leaveSwarm},
		{Method: get, Path: "/swarm", Handler: s.withManager(inspectSwarm)},
		{Method: post, Path: "/swarm/update", Handler: s.withManager(updateSwarm)},
		{Method: get, Path: "/swarm/unlockkey", Handler: s.unlockKey},
		{Method: post, Path: "/swarm/unlock", Handler: s.unlock},
		{Method: post, Path: "/swarm/listen", Handler: s.listen},
		{Method: post, Path: "/swarm/reconnect", Handler: s.reconnect},

		{Method: get, Path: "/nodes", Handler: s.withManager(listNodes)},
		{Method: get, Path: "/nodes/{id}", Handler: s.withManager(inspect(findNode, convert.Node))},
		{Method: post, Path: "/nodes/{id}/update", Handler: s.withManager(updateNode)},
		{Method: remove, Path: "/nodes/{id}", Handler: s.withManager(removeNode)},

		{Method: get, Path: "/secrets", Handler: secrets(s.withManager(listSecrets))},
		{Method: post, Path: "/secrets/create", Handler: secrets(s.withManager(createSecret))},
		{Method: get, Path: "/secrets/{id}", Handler: secrets(s.withManager(inspect(findSecret, convert.Secret)))},
		{Method: post, Path: "/secrets/{id}/update", Handler: secrets(s.withManager(updateSecret))},
		{Method: post, Path: "/secrets/{id}/compare", Handler: s.withManager(s.compareSecret)},
		{Method: remove, Path: "/secrets/{id}", Handler: secrets(s.withManager(removeSecret))},

		{Method: get, Path: "/configs", Handler: configs(s.withManager(listConfigs))},
		{Method: post, Path: "/configs/create", Handler: configs(s.withManager(createConfig))},
		{Method: get, Path: "/configs/{id}", Handler: configs(s.withManager(inspect(findConfig, convert.Config)))},
		{Method: post, Path: "/configs/{id}/update", Handler: configs(s.withManager(updateConfig))},
		{Method: remove, Path: "/configs/{id}", Handler: configs(s.withManager(removeConfig))},

		{Method: get, Path: "/services", Handler: s.withManager(listServices)},
		{Method: post, Path: "/services/create", Handler: s.withManager(createService)},
		{Method: get, Path: "/services/{id}", Handler: s.withManager(inspectService)},
		{Method: post, Path: "/services/{id}/update", Handler: s.withManager(updateService)},
		{Method: remove, Path: "/services/{id}", Handler: s.withManager(removeService)},
		{Method: get, Path: "/tasks", Handler: s.withManager(listTasks)},
		{Method: get, Path: "/tasks/{id}", Handler: s.withManager(inspect(findShownTask, convert.Task))},

		{Method: get, Path: wire.WatchPath, Handler: s.watch},
		{Method: get, Path: wire.ImageCheckPath, Handler: s.withManager(checkImage)},

		{Method: get, Path: volumestatus.Path, Handler: s.withVolumes(listVolumes)},
		{Method: get, Path: volumestatus.Path + "/{name:.*}", Handler: s.withVolumes(inspectVolume)},
		{Method: post, Path: volumestatus.Path + "/{name:.*}/move", Handler: s.withVolumes(moveVolume)},
		{Method: post, Path: volumestatus.Path + "/{name:.*}/cancel-move", Handler: s.withVolumes(cancelVolumeMove)},
		{Method: post, Path: volumestatus.Path + "/{name:.*}/use", Handler: s.withVolumes(useVolume)},
		{Method: post, Path: volumestatus.Path + "/{name:.*}/give-up", Handler: s.withVolumes(giveUpVolume)},
		{Method: post, Path: volumestatus.CancelRestorePath("{stack}"), Handler: s.withVolumes(cancelRestore)},

		{Method: get, Path: users.Path, Handler: s.forAdmins(listUsers)},
		{Method: post, Path: users.Path, Handler: s.forAdmins(s.addUser)},
		{Method: post, Path: users.Path + "/{id}/certificate", Handler: s.forAdmins(s.issueCertificate)},
		{Method: remove, Path: users.Path + "/{id}", Handler: s.forAdmins(removeUser)},

		{Method: get, Path: receiver.Path, Handler: s.withReceivers(listReceivers)},
		{Method: post, Path: receiver.Path, Handler: s.withReceivers(addReceiver)},
		{Method: post, Path: receiver.Path + "/{id}/test", Handler: s.withReceivers(testReceiver)},
		{Method: remove, Path: receiver.Path + "/{id}", Handler: s.withReceivers(removeReceiver)},
	}
}

// since returns a wrapper that rejects requests with an API version older than min, which
// did not have the route.
func since(min apiversion.Version) func(dockerapi.Handler) dockerapi.Handler {
	return func(h dockerapi.Handler) dockerapi.Handler {
		return func(w http.ResponseWriter, r *http.Request, vars map[string]string) error {
			if dockerapi.VersionOf(r).Less(min) {
				return dockerapi.Invalid("%s %s requires minimum API version %s", r.Method, r.URL.Path, min)
			}
			return h(w, r, vars)
		}
	}
}

// call is the context of one request to this node's manager.
type call struct {
	ctx     context.Context // has a timeout of managercall.Timeout
	control swarmv1.ControlClient
	ref     string // the object's ID or name in the path; may be empty
	images  *serviceimage.Resolver
	node    Node
}

// withManager returns a handler for requests that need a manager.
func (s *Router) withManager(h managerHandler) dockerapi.Handler {
	return func(w http.ResponseWriter, r *http.Request, vars map[string]string) error {
		return managercall.Do(r.Context(), s.node, func(ctx context.Context, control swarmv1.ControlClient) error {
			return h(call{ctx, control, vars["id"], s.images, s.node}, w, r)
		})
	}
}

// versionOf returns the object version on which an update is based. The manager rejects
// the update if the object has changed since.
func versionOf(r *http.Request, kind string) (*swarmv1.Version, error) {
	given := r.URL.Query().Get("version")
	index, err := strconv.ParseUint(given, 10, 64)
	if err != nil {
		return nil, dockerapi.Invalid("invalid %s version '%s': %v", kind, given, err)
	}
	return &swarmv1.Version{Index: index}, nil
}

// filtersOf parses the filters of a list and rejects those that are not allowed.
func filtersOf(r *http.Request, allowed ...string) (apifilter.Args, error) {
	filters, err := apifilter.Parse(r.URL.Query().Get("filters"))
	if err != nil {
		return filters, err
	}
	return filters, filters.Validate(allowed...)
}

// labelFilter returns the values of a label filter. A value without "=" matches any value of
// the label.
func labelFilter(filters apifilter.Args, key string) map[string]string {
	given := filters.Get(key)
	if len(given) == 0 {
		return nil
	}
	out := make(map[string]string, len(given))
	for _, pair := range given {
		k, v, _ := strings.Cut(pair, "=")
		out[k] = v
	}
	return out
}

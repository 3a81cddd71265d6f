package userapi

import (
	"fmt"
	"net/http"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/swarm/access"
	"github.com/skep/skep/internal/swarm/access/scope"
	"github.com/skep/skep/internal/swarm/model/fit"
	"github.com/skep/skep/internal/swarm/model/history"
	"github.com/skep/skep/internal/swarm/model/oneoff"
	"github.com/skep/skep/internal/swarm/model/snapshot"
	"github.com/skep/skep/internal/swarm/model/swarmstatus"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
	"github.com/skep/skep/internal/swarm/model/wire"
)

// route is a route that needs less than the role admin.
type route struct {
	http.Handler // always nil: it only lets mux.Router keep a route

	method, path string
	role         access.Role // the least that may use it
	handle       handler
}

type handler func(http.ResponseWriter, request) error

// allowedRoutes returns all routes that users other than admins may use. Fixed paths come before patterns.
func (a *API) allowedRoutes() []route {
	const (
		get, head, post          = http.MethodGet, http.MethodHead, http.MethodPost
		put, remove              = http.MethodPut, http.MethodDelete
		reader, viewer, deployer = access.Reader, access.Viewer, access.Deployer
		deploys                  = history.StacksPath + "/{stack}/deploys"
		queue                    = history.StacksPath + "/{stack}/queue"
		container                = "/containers/{name:.*}"
	)
	var all []route
	allow := func(role access.Role, h handler, method string, paths ...string) {
		for _, path := range paths {
			all = append(all, route{method: method, path: path, role: role, handle: h})
		}
	}

	// Package scope limits these, or they are about no object.
	allow(reader, a.pass, get, "/services", "/tasks", "/nodes", "/services/{id}", "/tasks/{id}", "/nodes/{id}")
	allow(reader, a.pass, get, "/_ping", "/version", access.SelfPath)
	allow(reader, a.pass, head, "/_ping")
	allow(viewer, a.pass, get, "/services/{id}/logs", "/tasks/{id}/logs", wire.LogsPath, wire.WatchPath)
	allow(viewer, a.pass, get, volumestatus.Path, volumestatus.Path+"/{name:.*}")
	allow(deployer, a.pass, get, "/secrets", "/configs")
	allow(deployer, a.pass, get, "/distribution/{name:.*}/json", wire.ImageCheckPath)
	allow(deployer, a.pass, post, "/services/create", "/secrets/create", "/configs/create", "/auth")
	allow(deployer, a.pass, post, "/services/{id}/update", "/secrets/{id}/update", "/configs/{id}/update")
	allow(deployer, a.pass, post, "/secrets/{id}/compare")
	allow(deployer, a.pass, remove, "/services/{id}", "/secrets/{id}", "/configs/{id}")

	// These check the stack themselves.
	allow(viewer, a.pass, get, deploys, "/services/{id}"+fit.Suffix)
	allow(deployer, a.pass, get, deploys+"/{id}")
	allow(deployer, a.pass, post, deploys, deploys+"/{id}", queue)
	allow(deployer, a.pass, put, queue+"/{id}")
	allow(deployer, a.pass, get, volumestatus.StackDataPath("{name}"))
	allow(deployer, a.pass, remove, volumestatus.StackDataPath("{name}"))
	allow(deployer, a.pass, remove, queue+"/{id}")
	allow(viewer, a.pass, get, snapshot.Path, swarmstatus.Path)
	allow(deployer, a.pass, post, snapshot.ListPath, snapshot.CreatePath, snapshot.RestorePath, snapshot.ExportPath)
	allow(deployer, a.runOneOff, post, "/services/{name}"+oneoff.RunSuffix, "/services/{name}"+oneoff.StartSuffix)

	allow(reader, a.info, get, "/info")
	allow(reader, a.events, get, "/events")

	allow(reader, a.listNetworks, get, "/networks", "/networks/")
	allow(reader, a.inspectNetwork, get, "/networks/{name:.*}")
	allow(deployer, a.createNetwork, post, "/networks/create")
	allow(deployer, a.removeNetwork, remove, "/networks/{name:.*}")

	allow(reader, a.listContainers, get, "/containers/json")
	allow(reader, a.inspectContainer, get, container+"/json")
	allow(viewer, a.look("/logs"), get, container+"/logs")
	allow(viewer, a.look("/stats"), get, container+"/stats")
	allow(viewer, a.top, get, container+"/top")
	allow(deployer, a.createExec, post, container+"/exec")
	for _, suffix := range []string{"/attach", "/resize", "/wait"} { // docker attach sends all three
		allow(deployer, a.enter(suffix), post, container+suffix)
	}
	allow(deployer, a.enter("/forward"), post, container+"/forward")
	allow(deployer, a.enter("/attach/ws"), get, container+"/attach/ws")
	for _, method := range []string{get, head, put} {
		allow(deployer, a.enter("/archive"), method, container+"/archive")
	}
	allow(deployer, a.useExec, get, "/exec/{name}/json")
	allow(deployer, a.useExec, post, "/exec/{name}/start", "/exec/{name}/resize")

	allow(deployer, a.pass, post, history.StacksPath+"/{stack}"+volumestatus.HomesSuffix)
	allow(deployer, a.putFiles, put, volumestatus.Path+"/{name}"+volumestatus.FilesSuffix)
	allow(deployer, a.transferVolumes, post, volumestatus.Path+"/{name:.*}"+volumestatus.ExportSuffix)
	allow(deployer, a.transferVolumes, put, volumestatus.Path+"/{name:.*}"+volumestatus.ImportSuffix)
	allow(deployer, a.failOver, post, volumestatus.Path+"/{name:.*}"+volumestatus.FailoverSuffix)
	allow(deployer, a.listStackVolumes, get, volumestatus.StackVolumesPath("{name}"))
	allow(viewer, a.listVolumes, get, "/volumes")
	allow(viewer, a.inspectVolume, get, "/volumes/{name:.*}")
	allow(viewer, a.hideBelow(access.Admin, "image"), get, "/images/{name:.*}/json")
	allow(viewer, a.hideBelow(access.Admin, "plugin"), get, "/plugins/{name:.*}/json")
	allow(viewer, a.hideBelow(deployer, "secret"), get, "/secrets/{name}")
	allow(viewer, a.hideBelow(deployer, "config"), get, "/configs/{name}")
	return all
}

// pass serves a request unchanged.
func (a *API) pass(w http.ResponseWriter, r request) error {
	a.full.ServeHTTP(w, r.Request)
	return nil
}

// runOneOff passes on the requests of skep run for services that the user may change. Before the start, that is checked
// for the one-off itself, so it does not matter if its service has changed meanwhile.
func (a *API) runOneOff(w http.ResponseWriter, r request) error {
	ctx, cancel := r.checkContext()
	defer cancel()
	leader, err := a.node.Node.Control(ctx)
	if err != nil {
		return err
	}
	if err := scope.Control(leader, r.user, a.node).CheckChange(ctx, r.name); err != nil {
		return err
	}
	return a.pass(w, r)
}

// hideBelow returns a handler that answers 404 to the roles below role. After a 403, docker inspect would not go on
// to look for other kinds of objects with that name.
func (a *API) hideBelow(role access.Role, kind string) handler {
	return func(w http.ResponseWriter, r request) error {
		if r.user.Role.Includes(role) {
			return a.pass(w, r)
		}
		text := fmt.Sprintf("No such %s: %s (the role %s sees none)", kind, r.name, r.user.Role)
		return errdefs.ErrNotFound.WithMessage(text)
	}
}

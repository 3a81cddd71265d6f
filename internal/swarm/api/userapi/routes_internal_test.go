package userapi

import (
	"slices"
	"strings"
	"testing"

	"github.com/skep/skep/internal/multiengine"
	"github.com/skep/skep/internal/multiengine/router"
	"github.com/skep/skep/internal/swarm/api/drainapi"
	"github.com/skep/skep/internal/swarm/api/historyapi"
	"github.com/skep/skep/internal/swarm/api/logapi"
	"github.com/skep/skep/internal/swarm/api/runapi"
	"github.com/skep/skep/internal/swarm/api/swarmapi"
	"github.com/skep/skep/internal/swarm/api/volumefiles"
)

// onlyAdmins are the routes that no other role may use. A new route belongs here or in allowedRoutes.
const onlyAdmins = `
POST /build
POST /build/cancel
POST /build/prune
POST /build/unheard
POST /commit
POST /containers/create
POST /containers/prune
GET /containers/ps
DELETE /containers/{}
GET /containers/{}/changes
GET /containers/{}/checkpoints
POST /containers/{}/checkpoints
DELETE /containers/{}/checkpoints/{checkpoint}
POST /containers/{}/copy
GET /containers/{}/export
POST /containers/{}/kill
POST /containers/{}/pause
POST /containers/{}/rename
POST /containers/{}/restart
POST /containers/{}/start
POST /containers/{}/stop
POST /containers/{}/unpause
POST /containers/{}/update
POST /grpc
POST /images/create
GET /images/get
GET /images/json
POST /images/load
POST /images/prune
GET /images/search
GET /images/viz
DELETE /images/{}
POST /images/{}/copy
GET /images/{}/attestations
GET /images/{}/get
GET /images/{}/history
POST /images/{}/push
POST /images/{}/tag
POST /networks/prune
POST /networks/{}/connect
POST /networks/{}/disconnect
DELETE /nodes/{}
POST /nodes/{}/update
POST /session
GET /skep/engines
POST /skep/paths
POST /skep/drain
GET /skep/drain/{}
GET /skep/notify
POST /skep/notify
DELETE /skep/notify/{}
POST /skep/notify/{}/test
POST /skep/stacks/{stack}/cancel-restore
GET /skep/users
POST /skep/users
DELETE /skep/users/{}
POST /skep/users/{}/certificate
POST /skep/volumes/{}/cancel-move
POST /skep/volumes/{}/give-up
POST /skep/volumes/{}/move
POST /skep/volumes/{}/use
POST /skep/volumes/{}/use-older
GET /swarm
POST /swarm/init
POST /swarm/join
POST /swarm/leave
POST /swarm/listen
POST /swarm/reconnect
POST /swarm/unlock
GET /swarm/unlockkey
POST /swarm/update
GET /system/df
POST /volumes/create
POST /volumes/prune
DELETE /volumes/{}
PUT /volumes/{}
`

func TestRoutes_eachHasADecision(t *testing.T) {
	pattern := strings.NewReplacer("{id}", "{}", "{name}", "{}", "{id:.*}", "{}", "{name:.*}", "{}")
	var allowed, served []string
	for _, r := range new(API).allowedRoutes() {
		allowed = append(allowed, r.method+" "+pattern.Replace(r.path))
	}
	denied := strings.Split(strings.TrimSpace(onlyAdmins), "\n")
	groups := append(router.All(&multiengine.Cluster{}),
		swarmapi.New(nil, nil),
		logapi.Router{},
		historyapi.Router{},
		volumefiles.Router{},
		drainapi.Router{},
		runapi.Router{},
	)
	for _, group := range groups {
		for _, r := range group.Routes() {
			route := r.Method + " " + pattern.Replace(r.Path)
			served = append(served, route)
			if slices.Contains(allowed, route) == slices.Contains(denied, route) {
				t.Errorf("must be in exactly one of allowedRoutes and onlyAdmins: %s", route)
			}
		}
	}
	for _, route := range denied {
		if !slices.Contains(served, route) {
			t.Errorf("onlyAdmins has %s, which is no route", route)
		}
	}
}

// AdminRoutes returns a request for each of onlyAdmins.
func AdminRoutes() []string {
	return strings.Split(strings.NewReplacer("{}", "x", "{checkpoint}", "x", "{rest:.*}", "x").Replace(
		strings.TrimSpace(onlyAdmins)), "\n")
}

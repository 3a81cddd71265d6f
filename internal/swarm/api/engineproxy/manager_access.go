package engineproxy

import (
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"path"
	"regexp"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/imagearchive"
	"github.com/skep/skep/internal/docker/taskfilter"
	"github.com/skep/skep/internal/lib/audit"
	"github.com/skep/skep/internal/multiengine/images"
	"github.com/skep/skep/internal/swarm/agent/volumecopy"
	"github.com/skep/skep/internal/swarm/api/swarmapi"
	"github.com/skep/skep/internal/swarm/model/netreport"
	"github.com/skep/skep/internal/swarm/node"
	"github.com/skep/skep/internal/swarm/ops/doctor"
)

// Access is the level of access that managers have to this node's engine.
type Access string

// Levels of access.
const (
	Full Access = node.FullEngineAccess
	Read Access = node.ReadEngineAccess // read-only: no changes, and no processes
	None Access = node.NoEngineAccess
)

// ManagerHandler returns a handler that gives the swarm's managers access to this node's engine.
// The remote address of a request is the manager's node ID.
func (p *Proxy) ManagerHandler(access Access) http.Handler {
	audited := dockerapi.Audit{Log: p.auditLog, Via: audit.ViaManagers}
	serve := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := p.serveManager(w, r, access); err != nil {
			dockerapi.WriteError(w, r, err)
		}
	})
	return audited.Wrap(p.cutExecs.Wrap(taskfilter.Wrap(serve)))
}

// OwnManagerHandler is like ManagerHandler, for the manager on this node. That manager carries out the commands of
// this machine's own users, so access does not limit its use of the engine. It still limits copies of volumes, which
// the swarm decides on.
func (p *Proxy) OwnManagerHandler(access Access) http.Handler {
	limited, full := p.ManagerHandler(access), p.ManagerHandler(Full)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, volumecopy.Prefix) {
			limited.ServeHTTP(w, r)
		} else {
			full.ServeHTTP(w, r)
		}
	})
}

func (p *Proxy) serveManager(w http.ResponseWriter, r *http.Request, access Access) error {
	_, asked, _ := apiversion.CutPath(r.URL.Path)
	allowed := access.permits(r, asked)
	if p.logger.Enabled(r.Context(), slog.LevelDebug) {
		p.logger.Debug("engine request from a manager",
			"manager", r.RemoteAddr, "method", r.Method, "path", asked, "allowed", allowed)
	}
	omitted, _ := strconv.Atoi(r.URL.Query().Get(images.OmitLayersParam)) // 0 omits nothing
	switch {
	case !allowed:
		return errdefs.ErrPermissionDenied.WithMessage(fmt.Sprintf(
			"this node lets managers have %s access to its engine, and %s %s is not part of that: "+
				"see --engine-api of its skep daemon", access, r.Method, asked))
	case asked == netreport.Path:
		r.URL.RawQuery = withoutNode(r.URL.Query()) // managers connect to other nodes directly
		return p.doctor(w, r)
	case asked == doctor.FactsPath && r.Method == http.MethodGet:
		return serveExamination(p.examiner.Facts)(w, r)
	case strings.HasPrefix(r.URL.Path, volumecopy.Prefix) && p.volumes != nil:
		p.volumes.ServeHTTP(w, r)
		return nil
	case asked == "/images/get" && omitted > 0:
		save := func() (io.ReadCloser, error) { return p.engine.open(r.Context(), r.URL.RequestURI(), nil) }
		return imagearchive.Omit(w, save, omitted)
	}
	return p.forwardToEngine(w, r)
}

// permits reports whether managers may send a request to this node's engine; asked is its path without the API
// version. Each node decides this for itself. Managers never need an engine's plugins or its own swarm mode.
func (a Access) permits(r *http.Request, asked string) bool {
	switch {
	case asked != path.Clean(asked): // the engine could resolve it to a different path
		return false
	case swarmapi.Owns(asked), asked == "/session", asked == "/grpc", strings.HasPrefix(asked, "/plugins"):
		return false
	case a == Read && strings.HasPrefix(r.URL.Path, volumecopy.Prefix) && path.Base(asked) == "retire":
		return true // a token is skep's own file, and no part of the engine or the data
	case a == Read:
		reads := r.Method == http.MethodGet || r.Method == http.MethodHead
		return reads && readablePaths.MatchString(asked) && !mayBecomeStream(r)
	}
	return a == Full
}

// readablePaths matches the paths at which a GET is known to change nothing. The method alone does not show that:
// a GET can attach to a container, and newer engines may add others.
var readablePaths = regexp.MustCompile(`^(` + strings.Join([]string{
	`/(_ping|version|info|events|system/df)`,
	`/containers/json`,
	`/containers/.+/(json|logs|stats|top|changes|export|archive|checkpoints)`,
	`/exec/[^/]+/json`,
	`/images/(json|get|search)`,
	`/images/.+/(json|get|history|attestations)`,
	`/distribution/.+/json`,
	`/(networks|volumes)(/.+)?`,
	netreport.Path,
	doctor.FactsPath,
	volumecopy.Prefix + `[^/]+/(usage|inspect)`,
}, "|") + `)$`)

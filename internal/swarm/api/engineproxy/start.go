package engineproxy

import (
	"net/http"
	"regexp"

	"github.com/skep/skep/internal/docker/apiversion"
)

// startPath matches the paths that start a container. Its groups are the container and the operation.
var startPath = regexp.MustCompile(`^/containers/(.+)/(start|restart)$`)

// refuseStart returns an error if a request would start a container that the node would then kill.
func (p *Proxy) refuseStart(r *http.Request) error {
	if p.checkStart == nil || r.Method != http.MethodPost {
		return nil
	}
	_, path, _ := apiversion.CutPath(r.URL.Path)
	found := startPath.FindStringSubmatch(path)
	if found == nil || p.swarm.Status() == "inactive" {
		return nil
	}
	ctx, cancel := shortContext(r)
	defer cancel()
	return p.checkStart(ctx, found[1], found[2] == "restart")
}

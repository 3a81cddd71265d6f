package engineproxy

import (
	"encoding/json"
	"net/http"
	"regexp"
	"sync"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/lib/backoff"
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

// execStartPath matches the path that starts an exec. Its group is the exec.
var execStartPath = regexp.MustCompile(`^(?:/v[0-9.]+)?(/exec/\w+)/start$`)

// awaitThaw blocks a request that starts an exec while its container is frozen. It then delays freezes until the
// process runs, or done is called. The engine responds before it starts the process, so that takes polling.
func (p *Proxy) awaitThaw(r *http.Request) (done func()) {
	found := execStartPath.FindStringSubmatch(r.URL.Path)
	if found == nil || p.holdThawed == nil {
		return func() {}
	}
	ctx, cancel := shortContext(r)
	var exec container.ExecInspectResponse
	inspect := func() {
		body, _ := p.engine.get(ctx, found[1]+"/json", nil) // the request itself reports errors
		_ = json.Unmarshal(body, &exec)
	}
	inspect()
	held, release := p.holdThawed(ctx, exec.ContainerID)
	var polling sync.WaitGroup
	polling.Go(func() {
		defer release()
		for exec.Pid == 0 && backoff.Sleep(held, 50*time.Millisecond) == nil {
			inspect()
		}
	})
	return func() { cancel(); polling.Wait() }
}

package create

import (
	"fmt"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/multiengine/state"
)

// WithShares returns a copy of a create's body with the given CPU shares, or body itself if
// it has them already.
func WithShares(body *rawjson.Object, shares int64) *rawjson.Object {
	host, err := body.Object("HostConfig")
	rawjson.Must(err) // Parse or the caller has decoded it before
	var now int64
	_, err = host.Decode("CpuShares", &now)
	rawjson.Must(err)
	if now == shares {
		return body
	}
	body = body.Clone()
	rawjson.Must(host.Set("CpuShares", shares))
	rawjson.Must(body.Set("HostConfig", host))
	return body
}

// addSharesWarning adds a warning to an engine's response to a create if standalone Docker
// Swarm would read the CPU shares as a number of the engine's processors. As a weight, such
// a value is next to nothing.
func (cr *Creator) addSharesWarning(answer []byte, r *Request, e *engine.Engine) []byte {
	n := r.host.CpuShares
	if cr.cluster.Config.StandaloneSwarm || cr.cluster.InSwarm() || n <= 0 || n > int64(e.Identity().CPUs) {
		return answer
	}
	return withWarning(answer, fmt.Sprintf("CPU shares are a weight, by default %d, not a number of processors: "+
		"for %d of them use --cpus %d, or start skep manage with --standalone-swarm", state.SharesPerCPU, n, n))
}

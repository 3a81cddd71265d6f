package engineproxy

import (
	"bytes"
	"io"
	"net/http"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/docker/volumespec"
)

// refuseClusterVolumes returns an error for a worker's request to create or update a cluster volume. Outside
// a swarm of skep, the engine decides.
func (p *Proxy) refuseClusterVolumes(r *http.Request) error {
	_, path, _ := apiversion.CutPath(r.URL.Path)
	switch {
	case !strings.HasPrefix(path, "/volumes/") || p.swarm.Status() == "inactive":
		return nil
	case r.Method == http.MethodPut:
		return errdefs.ErrNotImplemented.WithMessage(volumespec.NoUpdates)
	case r.Method != http.MethodPost || path != "/volumes/create":
		return nil
	}
	body, err := dockerapi.ReadJSON(r)
	if err != nil {
		return err
	}
	r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	return volumespec.CheckCreate(body)
}

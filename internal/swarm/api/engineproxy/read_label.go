package engineproxy

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"strings"

	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// refuseReadLabel returns an error for a new container that has the label skep.socket=read and mounts docker.sock.
// Only tasks get the socket that reads, so its creator would give it the whole engine without knowing.
func refuseReadLabel(r *http.Request, path string) error {
	if r.Method != http.MethodPost || path != "/containers/create" {
		return nil
	}
	body, err := dockerapi.ReadJSON(r)
	if err != nil {
		return err
	}
	r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	var c struct {
		Labels     map[string]string
		HostConfig struct {
			Binds  []string
			Mounts []struct{ Source string }
		}
	}
	_ = json.Unmarshal(body, &c) // the engine reports what is wrong
	if c.Labels[skeplabel.Socket] != skeplabel.SocketRead {
		return nil
	}
	sources := c.HostConfig.Binds
	for _, m := range c.HostConfig.Mounts {
		sources = append(sources, m.Source)
	}
	for _, bind := range sources {
		if source, _, _ := strings.Cut(bind, ":"); skeplabel.IsDockerSocket(source) {
			return dockerapi.Invalid("the label %s=%s is only for services, and this container would get the whole "+
				"socket %s: run it as a service, or remove the label", skeplabel.Socket, skeplabel.SocketRead, source)
		}
	}
	return nil
}

package engineproxy

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/apifilter"
	"github.com/skep/skep/internal/docker/dockerapi"
	"github.com/skep/skep/internal/swarm/access"
)

// Compose gives the volumes and networks of a project the same names as skep gives those of a stack. So it would start a second
// database on the stack's data, or delete that data.
//
// A request for a removal does not name its project. But Compose lists the project's containers before it stops or removes
// anything, so the refusal of that list ends the command before its first removal.

const (
	labelComposeProject    = "com.docker.compose.project"
	labelComposeConfigHash = "com.docker.compose.config-hash"
	labelComposeOneOff     = "com.docker.compose.oneoff"
)

// refuseCompose returns an error for a request of Compose about a project that is a deployed stack. It reads this manager's own
// store, so it needs no leader.
func (p *Proxy) refuseCompose(r *http.Request, path string) error {
	if !p.swarm.Manages() {
		return nil
	}
	project, err := composeProject(r, path)
	if err != nil || project == "" {
		return err
	}
	// Other users cannot change the stack, and must not learn that it exists.
	isVisible := access.UserOf(r.Context()).Sees(map[string]string{swarmv1.LabelStack: project})
	if !isVisible || !p.node.HasStack(project) {
		return nil
	}
	return errdefs.ErrConflict.WithMessage(fmt.Sprintf("%s is a stack of this swarm, and Compose would work on its data. "+
		"For the stack, use skep deploy, skep ps or skep down. To develop on your own computer, run docker context use default "+
		"there, and unset DOCKER_HOST and DOCKER_CONTEXT. For a separate project here, give Compose another name with -p", project))
}

// composeProject returns the project for which a request creates an object, or for which Compose lists containers. It is "" for
// all other requests.
func composeProject(r *http.Request, path string) (string, error) {
	if r.Method == http.MethodGet && path == "/containers/json" {
		return listedProject(r), nil
	}
	creations := []string{"/containers/create", "/networks/create", "/volumes/create"}
	if r.Method != http.MethodPost || !slices.Contains(creations, path) {
		return "", nil
	}
	body, err := dockerapi.ReadJSON(r)
	if err != nil {
		return "", err
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	r.ContentLength = int64(len(body))
	var object struct{ Labels map[string]string }
	_ = json.Unmarshal(body, &object) // the engine reports what is wrong
	return object.Labels[labelComposeProject], nil
}

// listedProject returns the project of a list that Compose asks for, or "". Other clients may still list a project's containers,
// such as those that Compose has left.
func listedProject(r *http.Request) string {
	filters, err := apifilter.Parse(r.URL.Query().Get("filters"))
	if err != nil {
		return "" // the list reports it
	}
	labels := map[string]string{}
	for _, label := range filters.Get("label") {
		key, value, _ := strings.Cut(label, "=")
		labels[key] = value
	}
	// Some versions of Compose send the User-Agent of the docker command. Their filters show them.
	_, hasOneOff := labels[labelComposeOneOff]
	_, hasConfigHash := labels[labelComposeConfigHash]
	if hasOneOff || hasConfigHash || strings.Contains(r.UserAgent(), "compose/") {
		return labels[labelComposeProject]
	}
	return ""
}

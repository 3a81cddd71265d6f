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
	"github.com/moby/moby/api/types/mount"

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
	request, err := readComposeRequest(r, path)
	if err != nil || request.project == "" {
		return err
	}
	// Other users cannot change a stack, and must not learn that it exists.
	isVisible := func(stack string) bool {
		return access.UserOf(r.Context()).Sees(map[string]string{swarmv1.LabelStack: stack})
	}
	if isVisible(request.project) && p.node.HasStack(request.project) {
		return errDeployedProject(request.project)
	}
	// A volume with a name in the Compose file is the same one under each name of the project.
	for _, volume := range request.writtenVolumes {
		if stack := p.node.StackWritingTo(volume); stack != "" && isVisible(stack) {
			return errdefs.ErrConflict.WithMessage(fmt.Sprintf("the volume %s has the data of the stack %s, and Compose would write "+
				"to it too. Give this project a volume of its own, or mount that one read-only", volume, stack))
		}
	}
	return nil
}

func errDeployedProject(project string) error {
	return errdefs.ErrConflict.WithMessage(fmt.Sprintf("%s is a stack of this swarm, and Compose would work on its data. "+
		"For the stack, use skep deploy, skep ps or skep down. To develop on your own computer, run docker context use default "+
		"there, and unset DOCKER_HOST and DOCKER_CONTEXT. For a separate project here, give Compose another name with -p", project))
}

// composeRequest describes a request that creates an object for Compose, or with which Compose lists containers.
type composeRequest struct {
	project        string // empty for all other requests
	writtenVolumes []string
}

func readComposeRequest(r *http.Request, path string) (composeRequest, error) {
	if r.Method == http.MethodGet && path == "/containers/json" {
		return composeRequest{project: listedProject(r)}, nil
	}
	creations := []string{"/containers/create", "/networks/create", "/volumes/create"}
	if r.Method != http.MethodPost || !slices.Contains(creations, path) {
		return composeRequest{}, nil
	}
	body, err := dockerapi.ReadJSON(r)
	if err != nil {
		return composeRequest{}, err
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	r.ContentLength = int64(len(body))
	var object struct {
		Labels     map[string]string
		HostConfig mountConfig
	}
	_ = json.Unmarshal(body, &object) // the engine reports what is wrong
	return composeRequest{object.Labels[labelComposeProject], object.HostConfig.writtenVolumes()}, nil
}

// mountConfig has the mounts in the HostConfig of a container.
type mountConfig struct {
	Binds  []string
	Mounts []mount.Mount
}

// writtenVolumes returns the names of the volumes that are not mounted read-only.
func (c mountConfig) writtenVolumes() (names []string) {
	for _, bind := range c.Binds {
		parts := strings.Split(bind, ":")
		isReadOnly := len(parts) > 2 && slices.Contains(strings.Split(parts[2], ","), "ro")
		if !isReadOnly && !strings.HasPrefix(bind, "/") {
			names = append(names, parts[0])
		}
	}
	for _, m := range c.Mounts {
		if m.Type == mount.TypeVolume && !m.ReadOnly {
			names = append(names, m.Source)
		}
	}
	return names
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

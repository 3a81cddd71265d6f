package swarmapi

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/dockerapi"
)

// Registry resolves image tags to digests.
type Registry interface {
	// Pin returns the image's reference with its current digest. A reference that has a
	// digest is returned unchanged. auth is the value of the X-Registry-Auth header and
	// may be empty.
	Pin(ctx context.Context, image, auth string) (string, error)
}

// pinTimeout is the part of controlTimeout that a registry request may use.
const pinTimeout = controlTimeout / 2

// pin adds the current digest to the image, so that all nodes run the same one. Clients
// do this themselves since API version 1.30. If the registry does not respond, the image
// is used without a digest and pin returns a warning.
func (c call) pin(r *http.Request, spec *swarmv1.ServiceSpec, auth string) (warnings []string) {
	container := spec.GetTask().GetContainer()
	if c.registry == nil || container.GetImage() == "" || !dockerapi.VersionOf(r).Less(apiversion.Version{Major: 1, Minor: 30}) {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.ctx, pinTimeout)
	defer cancel()
	pinned, err := c.registry.Pin(ctx, container.GetImage(), auth)
	if err != nil {
		return []string{fmt.Sprintf("unable to pin image %s to digest: %v. Each node takes what it finds by that name", container.GetImage(), err)}
	}
	container.Image = pinned
	return nil
}

// stackImage is the label with the image name from a stack file.
const stackImage = "com.docker.stack.image"

// keepPin keeps the image digest and platforms of a stack's service when the stack is
// deployed again with the same image, but without a digest: the client did not query the
// registry, or it did not respond. Otherwise all tasks would be replaced although nothing
// has changed. A forced update does not keep them.
func keepPin(spec, old *swarmv1.ServiceSpec) {
	now, before := spec.GetTask().GetContainer(), old.GetTask().GetContainer()
	label := spec.GetAnnotations().GetLabels()[stackImage]
	name, _, pinned := strings.Cut(before.GetImage(), "@")
	if now == nil || !pinned || label == "" || label != old.GetAnnotations().GetLabels()[stackImage] ||
		now.GetImage() != name && now.GetImage() != before.GetImage() || spec.GetTask().GetForceUpdate() != old.GetTask().GetForceUpdate() {
		return
	}
	now.Image = before.GetImage()
	if len(spec.GetTask().GetPlacement().GetPlatforms()) == 0 && len(old.GetTask().GetPlacement().GetPlatforms()) > 0 {
		if spec.Task.Placement == nil {
			spec.Task.Placement = &swarmv1.Placement{}
		}
		spec.Task.Placement.Platforms = old.GetTask().GetPlacement().GetPlatforms()
	}
}

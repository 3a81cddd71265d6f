package docker

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/docker/registryauth"
	"github.com/skep/skep/internal/swarm/extension"
	"github.com/skep/skep/internal/swarm/skeplabel"
)

// taskImage is an image on this node with which a task's container is created.
type taskImage struct {
	ref string // a name or an ID
	// id is set if ref is a tag that must still mean this image when the container is created.
	id     string
	notice string // see ImageNotice
}

// ImageNotice implements [executor.Executor].
func (e *Executor) ImageNotice(ctx context.Context, t *swarmv1.Task) (string, error) {
	c, err := e.find(ctx, t)
	if err != nil || c == nil {
		return "", err
	}
	return c.Config.Labels[skeplabel.ImageNotice], nil
}

// createWithImage gets a task's image to this node, and creates the container.
func (e *Executor) createWithImage(ctx context.Context, t *swarmv1.Task, options client.ContainerCreateOptions) error {
	create := func(image taskImage) error {
		options.Config.Image = image.ref
		delete(options.Config.Labels, skeplabel.ImageNotice)
		if image.notice != "" {
			options.Config.Labels[skeplabel.ImageNotice] = image.notice
		}
		return e.createContainer(ctx, t, options)
	}
	resolved := extension.ResolvedImage(t.GetSpec().GetContainer())
	if resolved == nil {
		return e.createByName(ctx, t, create)
	}
	image, err := e.getResolved(ctx, t, resolved)
	if err != nil {
		return err
	}
	if why := resolved.GetRegistryError(); why != "" && image.notice == "" {
		image.notice = extension.LocalImageNotice(why)
	}
	if err := create(image); err != nil || image.id == "" {
		return err
	}
	// A build or a pull may have taken the tag meanwhile.
	c, err := e.find(ctx, t)
	if err != nil || c == nil || c.Image == image.id || c.State.Status != container.StateCreated {
		return err
	}
	if err := e.remove(ctx, t.GetId(), c.ID); err != nil {
		return err
	}
	return create(taskImage{ref: image.id, notice: image.notice})
}

// createByName creates the container of a task for which the managers have resolved no name. Its spec has a
// digest or an ID, or else a tag, which means what the registry has now.
func (e *Executor) createByName(ctx context.Context, t *swarmv1.Task, create func(taskImage) error) error {
	began := time.Now()
	image := taskImage{ref: t.GetSpec().GetContainer().GetImage()}
	name, err := registryName(image.ref)
	if err != nil {
		return errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf("image %q: %v", image.ref, err))
	}
	isTag := name != nil && !hasDigest(name)
	if isTag && !e.preferLocal {
		if err := e.pulls.refresh(ctx, t, name); err != nil {
			image.notice = extension.LocalImageNotice(withRemedy(err, t).Error())
		}
	}
	if err = create(image); name == nil || !errdefs.IsNotFound(err) {
		return err
	}
	// The image does not exist on this node.
	pullErr := e.pulls.getOrStart(t, name, began).wait(ctx)
	if pullErr == nil {
		return create(taskImage{ref: image.ref})
	}
	if image, err = e.copyAfterPull(ctx, t, pullErr); err != nil {
		return err
	}
	if isTag {
		image.notice = extension.LocalImageNotice(withRemedy(pullErr, t).Error())
	}
	return create(image)
}

// getResolved gets exactly the resolved image to this node: from its registry, or else from another node.
func (e *Executor) getResolved(ctx context.Context, t *swarmv1.Task, want *swarmv1.ResolvedImage) (taskImage, error) {
	image, err := e.findResolved(ctx, want)
	if err != nil || image.ref != "" {
		return image, err
	}
	if want.GetDigest() == "" {
		return e.copyLocal(ctx, t, want)
	}
	if err := e.pullResolved(ctx, t, want); err != nil {
		return e.copyAfterPull(ctx, t, err)
	}
	if image, err = e.findResolved(ctx, want); err == nil && image.ref == "" {
		image.ref = extension.NameWithDigest(want) // the engine will say what is wrong
	}
	return image, err
}

// findResolved looks for a resolved image on this node. It prefers the name, which users then see in docker ps.
// The result is empty if the node lacks the image.
func (e *Executor) findResolved(ctx context.Context, want *swarmv1.ResolvedImage) (taskImage, error) {
	tagged, err := e.inspectImage(ctx, want.GetName())
	switch {
	case err != nil:
		return taskImage{}, err
	case tagged != nil && isResolved(tagged, want):
		return taskImage{ref: want.GetName(), id: tagged.ID}, nil
	case tagged != nil && e.preferLocal && want.GetDigest() != "":
		notice := extension.LocalImageNotice("this node has DOCKER_SERVICE_PREFER_OFFLINE_IMAGE=1")
		return taskImage{ref: want.GetName(), notice: notice}, nil
	}
	for _, ref := range append([]string{extension.NameWithDigest(want)}, want.GetIds()...) {
		if ref == "" {
			continue
		}
		if found, err := e.inspectImage(ctx, ref); err != nil || found != nil {
			return taskImage{ref: ref}, err
		}
	}
	return taskImage{}, nil
}

func isResolved(image *client.ImageInspectResult, want *swarmv1.ResolvedImage) bool {
	hasDigest := func(name string) bool { return strings.HasSuffix(name, "@"+want.GetDigest()) }
	return slices.Contains(want.GetIds(), image.ID) || slices.ContainsFunc(image.RepoDigests, hasDigest)
}

// pullResolved pulls a resolved image. It tries the tag first, which usually still means that image: then the
// node has it by name when the registry is down. It leaves alone a tag that a user may have made.
func (e *Executor) pullResolved(ctx context.Context, t *swarmv1.Task, want *swarmv1.ResolvedImage) error {
	began := time.Now()
	tag, tagErr := reference.ParseNormalizedNamed(want.GetName())
	exact, exactErr := reference.ParseNormalizedNamed(extension.NameWithDigest(want))
	if err := cmp.Or(tagErr, exactErr); err != nil {
		return errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf("image %q: %v", want.GetName(), err))
	}
	tagged, err := e.inspectImage(ctx, want.GetName())
	if err != nil {
		return err
	}
	if tagged == nil || wasPulled(tagged, tag) {
		byTag := e.pulls.getOrStart(t, tag, began)
		if err := byTag.wait(ctx); err != nil && !isAboutImage(err) {
			return err
		}
		if image, err := e.findResolved(ctx, want); err != nil || image.ref != "" {
			return err
		}
	}
	return e.pulls.getOrStart(t, exact, began).wait(ctx)
}

// isAboutImage reports whether a pull has failed because the registry lacks the image, or its platform.
func isAboutImage(err error) bool {
	words := err.Error()
	return !registryauth.Refused(err) &&
		(errdefs.IsNotFound(err) || strings.Contains(words, "manifest unknown") || strings.Contains(words, "no matching manifest"))
}

// wasPulled reports whether an image is known to be from a repository. containerd's store shows a digest
// for every image, which is its ID.
func wasPulled(image *client.ImageInspectResult, repository reference.Named) bool {
	return slices.ContainsFunc(image.RepoDigests, func(pulled string) bool {
		name, digest, _ := strings.Cut(pulled, "@")
		return name == reference.FamiliarName(repository) && digest != image.ID
	})
}

// inspectImage returns an image of this node, or nil if there is none.
func (e *Executor) inspectImage(ctx context.Context, ref string) (*client.ImageInspectResult, error) {
	found, err := e.engine.api().ImageInspect(ctx, ref)
	if errdefs.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, engineError(ctx, err)
	}
	return &found, nil
}

// copyLocal copies an image that is in no registry from another node.
func (e *Executor) copyLocal(ctx context.Context, t *swarmv1.Task, want *swarmv1.ResolvedImage) (taskImage, error) {
	image, err := e.copyFromNode(ctx, t)
	if err == nil || ctx.Err() != nil {
		return image, cmp.Or(ctx.Err(), err)
	}
	failure := status.Convert(err)
	text := fmt.Sprintf("No such image: %s, as it was when the service was last updated: %s", want.GetName(), failure.Message())
	if failure.Code() == codes.NotFound {
		text += "; to get the image that has this name now, run: docker service update --force " + serviceName(t)
	}
	return taskImage{}, errdefs.ErrNotFound.WithMessage(text)
}

// copyAfterPull copies a task's image from another node after a failed pull. Its error is that of the pull,
// with the reason if another node has the image but it was not copied.
func (e *Executor) copyAfterPull(ctx context.Context, t *swarmv1.Task, pullErr error) (taskImage, error) {
	if ctx.Err() != nil {
		return taskImage{}, pullErr
	}
	image, err := e.copyFromNode(ctx, t)
	if err == nil {
		return image, nil
	}
	e.log.Warn("no registry and no other node provides a task's image",
		"task", t.GetId(), "image", t.GetSpec().GetContainer().GetImage(), "err", err)
	pullErr = withRemedy(pullErr, t)
	if refused := status.Convert(err); refused.Code() == codes.FailedPrecondition {
		return taskImage{}, fmt.Errorf("%w; %s", pullErr, refused.Message())
	}
	return taskImage{}, pullErr
}

func (e *Executor) copyFromNode(ctx context.Context, t *swarmv1.Task) (taskImage, error) {
	if e.bring == nil {
		return taskImage{}, status.Error(codes.Unimplemented, "this node gets no images from others")
	}
	brought, err := e.bring(ctx, t)
	image := taskImage{ref: brought.GetImageId()}
	if brought.GetOwnImage() {
		image.notice = extension.OwnImageNotice()
	}
	return image, err
}

// withRemedy adds the remedy to the error of a pull, if there is one.
func withRemedy(pullErr error, t *swarmv1.Task) error {
	if registryauth.Refused(pullErr) {
		return extension.LoginRefusedError(pullErr, serviceName(t))
	}
	return pullErr
}

func serviceName(t *swarmv1.Task) string { return t.GetServiceAnnotations().GetName() }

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
	"github.com/skep/skep/internal/swarm/model/extension"
	"github.com/skep/skep/internal/swarm/model/skeplabel"
)

// taskImage is an image on this node with which a task's container is created.
type taskImage struct {
	ref string // a name or an ID
	// id is set if ref is a tag that must still mean this image when the container is created.
	id     string
	notice string // see ImageNotice
	// foreign is the image's architecture if that is not the engine's.
	foreign string
}

// ImageNotice implements [executor.Executor].
func (e *Executor) ImageNotice(ctx context.Context, t *swarmv1.Task) (string, error) {
	c, err := e.findAndKeep(ctx, t)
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
	resolved, err := e.exactImage(ctx, t.GetSpec().GetContainer())
	if err != nil {
		return err
	}
	if resolved != nil {
		return e.createResolved(ctx, t, resolved, create)
	}
	return e.createByName(ctx, t, func(byName taskImage) error {
		resolved, err := e.awaitedImage(ctx, t, byName.notice == "" && !e.preferLocal)
		switch {
		case err != nil:
			return err
		case resolved != nil:
			return e.createResolved(ctx, t, resolved, create)
		}
		return create(byName)
	})
}

// awaitedImage asks the managers for an image that they could not resolve when the service was stored. It
// returns nil if the name stays unresolved.
func (e *Executor) awaitedImage(ctx context.Context, t *swarmv1.Task, pulled bool) (*swarmv1.ResolvedImage, error) {
	spec := t.GetSpec().GetContainer()
	if e.resolve == nil || !extension.AwaitsImage(spec) {
		return nil, nil
	}
	image, err := e.resolve(ctx, t, pulled)
	switch {
	case status.Code(err) == codes.Unimplemented: // the leader has an older release
		return nil, nil
	case err != nil:
		return nil, errdefs.ErrUnavailable.WithMessage(fmt.Sprintf("ask the managers about %s: %v", spec.GetImage(), err))
	case image.GetDigest() == "" && len(image.GetIds()) == 0:
		return nil, nil
	}
	return &swarmv1.ResolvedImage{Name: spec.GetImage(), Digest: image.GetDigest(), Ids: image.GetIds()}, nil
}

// createResolved creates a task's container with exactly the resolved image.
func (e *Executor) createResolved(
	ctx context.Context, t *swarmv1.Task, resolved *swarmv1.ResolvedImage, create func(taskImage) error,
) error {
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
	c, err := e.findAndKeep(ctx, t)
	if err != nil || c == nil || c.Image == image.id || c.State.Status != container.StateCreated {
		return err
	}
	if err := e.remove(ctx, t.GetId(), c.ID); err != nil {
		return err
	}
	return create(taskImage{ref: image.id, notice: image.notice})
}

// exactImage returns the image that the managers have resolved, or nil if the engine can be given the name in the
// spec. It cannot if a digest is that of an index, and the engine has the variant of another platform.
func (e *Executor) exactImage(ctx context.Context, spec *swarmv1.ContainerSpec) (*swarmv1.ResolvedImage, error) {
	name, digest, pinned := strings.Cut(spec.GetImage(), "@")
	if resolved := extension.ResolvedImage(spec); resolved != nil || !pinned {
		return resolved, nil
	}
	local, err := e.inspectImage(ctx, spec.GetImage())
	if err != nil || local == nil || e.foreignArchitecture(ctx, local) == "" {
		return nil, err
	}
	return &swarmv1.ResolvedImage{Name: name, Digest: digest}, nil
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
	if err = create(image); !errdefs.IsNotFound(err) {
		return err
	}
	// The image does not exist on this node. An ID cannot be pulled.
	pullErr := err
	if name != nil {
		pullErr = e.pulls.getOrStart(t, name, began).wait(ctx)
	}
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
	local, err := e.findResolved(ctx, want)
	switch {
	case err != nil, local.ref != "" && (local.foreign == "" || want.GetDigest() == ""):
		return local, err
	case want.GetDigest() == "":
		return e.copyLocal(ctx, t, want)
	}
	pulled, err := e.pullResolved(ctx, t, want)
	switch {
	case err == nil:
		return pulled, nil
	case local.ref != "": // it may run in an emulator
		local.notice = extension.LocalImageNotice(fmt.Sprintf("it is for %s, and: %v", local.foreign, withRemedy(err, t)))
		return local, nil
	}
	return e.copyAfterPull(ctx, t, err)
}

// findResolved looks for a resolved image on this node. It prefers the engine's architecture, and then the name,
// which users see in docker ps. The result is empty if the node lacks the image.
func (e *Executor) findResolved(ctx context.Context, want *swarmv1.ResolvedImage) (best taskImage, _ error) {
	refs := append([]string{want.GetName(), extension.NameWithDigest(want)}, want.GetIds()...)
	for _, ref := range slices.DeleteFunc(refs, func(ref string) bool { return ref == "" }) {
		found, err := e.inspectImage(ctx, ref)
		if err != nil {
			return taskImage{}, err
		}
		isName := ref == want.GetName()
		switch {
		case found == nil:
		case !isName || isResolved(found, want):
			image := taskImage{ref: ref, foreign: e.foreignArchitecture(ctx, found)}
			if isName {
				image.id = found.ID
			}
			if image.foreign == "" {
				return image, nil
			}
			best = cmp.Or(best, image)
		case e.preferLocal && want.GetDigest() != "":
			notice := extension.LocalImageNotice("this node has DOCKER_SERVICE_PREFER_OFFLINE_IMAGE=1")
			return taskImage{ref: ref, notice: notice}, nil
		}
	}
	return best, nil
}

// foreignArchitecture returns the architecture of an image if it is known not to be the engine's.
func (e *Executor) foreignArchitecture(ctx context.Context, image *client.ImageInspectResult) string {
	own, err := e.versionReads.Do(ctx, "", e.ownArchitecture)
	if err != nil || own == "" || image.Architecture == own {
		return ""
	}
	return image.Architecture
}

// ownArchitecture returns the engine's architecture, or "" if it does not say.
func (e *Executor) ownArchitecture(ctx context.Context) (string, error) {
	if known := e.architecture.Load(); known != nil {
		return *known, nil
	}
	version, err := e.engine.api().ServerVersion(ctx, client.ServerVersionOptions{})
	if version.Arch != "" {
		e.architecture.Store(&version.Arch)
	}
	return version.Arch, err
}

func isResolved(image *client.ImageInspectResult, want *swarmv1.ResolvedImage) bool {
	hasDigest := func(name string) bool { return strings.HasSuffix(name, "@"+want.GetDigest()) }
	// In containerd's store, the ID is the digest.
	return image.ID == want.GetDigest() || slices.Contains(want.GetIds(), image.ID) ||
		slices.ContainsFunc(image.RepoDigests, hasDigest)
}

// pullResolved pulls a resolved image. It tries the tag first, which usually still means that image: then the
// node has it by name when the registry is down. It leaves alone a tag that a user may have made.
func (e *Executor) pullResolved(ctx context.Context, t *swarmv1.Task, want *swarmv1.ResolvedImage) (taskImage, error) {
	began := time.Now()
	tag, tagErr := reference.ParseNormalizedNamed(want.GetName())
	exact, exactErr := reference.ParseNormalizedNamed(extension.NameWithDigest(want))
	if err := cmp.Or(tagErr, exactErr); err != nil {
		return taskImage{}, errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf("image %q: %v", want.GetName(), err))
	}
	tagged, err := e.inspectImage(ctx, want.GetName())
	if err != nil {
		return taskImage{}, err
	}
	if tagged == nil || wasPulled(tagged, tag) {
		if image, err := e.pullByTag(ctx, e.pulls.getOrStart(t, tag, began), want); err != nil || image.ref != "" {
			return image, err
		}
	}
	err = e.pulls.getOrStart(t, exact, began).wait(ctx)
	if err != nil && strings.Contains(strings.ToLower(err.Error()), "cannot overwrite digest") {
		// overlay2 keeps one image for a digest, and that is another platform's.
		if image, tagErr := e.pullByTag(ctx, e.pulls.getOrStart(t, tag, began), want); tagErr == nil && image.ref != "" {
			return image, nil
		}
	}
	return taskImage{ref: extension.NameWithDigest(want)}, err
}

// pullByTag waits for the pull of a resolved image's tag. The result is empty if the tag means another image by
// now, or none.
func (e *Executor) pullByTag(ctx context.Context, byTag *pull, want *swarmv1.ResolvedImage) (taskImage, error) {
	err := byTag.wait(ctx)
	if err != nil && !isAboutImage(err) {
		return taskImage{}, err
	}
	if err != nil || byTag.digest != want.GetDigest() {
		return taskImage{}, nil
	}
	pulled, err := e.inspectImage(ctx, want.GetName())
	if err != nil || pulled == nil {
		return taskImage{}, err
	}
	return taskImage{ref: want.GetName(), id: pulled.ID}, nil
}

// isAboutImage reports whether a pull has failed because the registry lacks the image, or its platform.
func isAboutImage(err error) bool {
	words := err.Error()
	lacksManifest := strings.Contains(words, "manifest unknown") || strings.Contains(words, "no matching manifest")
	return !registryauth.Refused(err) && (errdefs.IsNotFound(err) || lacksManifest)
}

// wasPulled reports whether an image is known to be from a repository. containerd's store shows a digest
// for every image, which is its ID.
func wasPulled(image *client.ImageInspectResult, repository reference.Named) bool {
	return slices.ContainsFunc(image.RepoDigests, func(pulled string) bool {
		name, digest, _ := strings.Cut(pulled, "@")
		return name == reference.FamiliarName(repository) && digest != image.ID
	})
}

// inspectImage returns an image of this node, or nil if there is none. The result must not be modified.
func (e *Executor) inspectImage(ctx context.Context, ref string) (*client.ImageInspectResult, error) {
	return e.imageReads.Do(ctx, ref, func(ctx context.Context) (*client.ImageInspectResult, error) {
		found, err := e.engine.api().ImageInspect(ctx, ref)
		if errdefs.IsNotFound(err) {
			return nil, nil
		}
		if err != nil {
			return nil, engineError(ctx, err)
		}
		return &found, nil
	})
}

// copyLocal copies an image that is in no registry from another node.
func (e *Executor) copyLocal(ctx context.Context, t *swarmv1.Task, want *swarmv1.ResolvedImage) (taskImage, error) {
	image, err := e.copyFromNode(ctx, t)
	if err == nil || ctx.Err() != nil {
		return image, cmp.Or(ctx.Err(), err)
	}
	failure := status.Convert(err)
	text := fmt.Sprintf("No such image: %s, as it was when the service was last updated: %s",
		want.GetName(), failure.Message())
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

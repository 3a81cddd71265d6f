package images

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/fanout"
	"github.com/skep/skep/internal/multiengine/state"
)

// PullOptions are the parameters of a pull request.
type PullOptions struct {
	Query        url.Values // fromImage, tag, platform and any others the engine knows
	RegistryAuth string     // value of the X-Registry-Auth header
	Version      apiversion.Version
}

// PullImage pulls an image on every engine that answers, unless it must not get the login; see
// login.go. A failure of one engine does not stop the others. If an error is returned before
// anything was emitted, all engines failed.
func (im *Images) PullImage(ctx context.Context, o PullOptions, emit Emit) error {
	image := pullReference(o.Query)
	engines, skipped := im.pullTargets(im.cluster.Writable(), image, o.RegistryAuth)
	if len(engines) == 0 {
		return state.NoHealthyNode()
	}
	job := &imageJob{title: "Pulling " + image + "..."}
	failed := job.run(ctx, engines, emit, func(ctx context.Context, e *engine.Engine, reporter *progressReporter) error {
		defer im.cluster.RefreshImages(ctx, e)
		header := http.Header{}
		if o.RegistryAuth != "" {
			header.Set("X-Registry-Auth", o.RegistryAuth)
		}
		return streamRequest(ctx, e, engine.Request{
			Method: http.MethodPost, Path: "/images/create", Query: o.Query, Header: header, Version: o.Version,
		}, reporter)
	})
	recordErr := im.recordOn(ctx, nameRecord{Name: image, Pulled: true}, succeeded(engines, failed), emit)
	if err := cmp.Or(imageJobError(failed, len(engines)), recordErr); err != nil || len(skipped) == 0 {
		return err
	}
	return emitStatus(emit, "Not pulled on nodes that do not need the registry login now: "+state.SomeOf(namesOf(skipped)))
}

// PullOn pulls an image on one engine to create a container, and returns its reference there. If a name
// means an image, that one is pulled by its digest: the tag may refer to a newer one in the registry.
// It gets the name unless the engine has another image under it.
func (im *Images) PullOn(ctx context.Context, e *engine.Engine, m *Meaning, platform, auth string) (string, error) {
	ref := m.ref
	if ref.familiar == "" {
		_, err := reference.ParseNormalizedNamed(ref.given) // explains why the name is invalid
		return "", cmp.Or(err, noSuchImage(ref.given))
	}
	header := http.Header{}
	if auth != "" {
		header.Set("X-Registry-Auth", auth)
	}
	if !m.named {
		return ref.given, pullImage(ctx, e, ref.familiar, platform, header)
	}
	if img := m.on(e.Images()); img != nil && platform == "" && !m.NameFits(e) {
		return img.ID, nil
	}
	digest := m.pullDigest()
	if digest == "" {
		return "", state.Errorf(errdefs.ErrNotFound, "no registry is known to have image %s with the ID %s",
			ref.given, m.images[0].ID)
	}
	pinned := ref.repository() + "@" + digest
	defer im.cluster.RefreshImages(ctx, e)
	if err := pullImage(ctx, e, pinned, platform, header); err != nil {
		return "", err
	}
	// The name may have been given to another image during the pull.
	if now := im.Meaning(ref.given); !m.NameFits(e) || now.doubt != nil || !containsID(now.images, m.images[0].ID) {
		return pinned, nil
	}
	return ref.given, addName(ctx, e, pinned, ref.familiar)
}

// pullImage pulls an image on one engine. It returns the error that the progress stream
// reports, if any.
func pullImage(ctx context.Context, e *engine.Engine, name, platform string, header http.Header) error {
	query := url.Values{"fromImage": {name}}
	if platform != "" {
		query.Set("platform", platform)
	}
	body, err := openProgress(ctx, e, engine.Request{Method: http.MethodPost, Path: "/images/create", Query: query, Header: header})
	if err != nil {
		return err
	}
	defer body.Close()
	return readMessages(body, func([]byte, *progressMessage) {})
}

// streamRequest sends a request whose response is a progress stream, and reports the progress.
func streamRequest(ctx context.Context, e *engine.Engine, r engine.Request, reporter *progressReporter) error {
	body, err := openProgress(ctx, e, r)
	if err != nil {
		return err
	}
	defer body.Close()
	reporter.accepted()
	return readMessages(body, func(_ []byte, msg *progressMessage) {
		msg.Status = strings.TrimPrefix(msg.Status, "Status: ")
		reporter.message(msg)
	})
}

// pullReference returns the image reference of a pull, as users write it.
func pullReference(query url.Values) string {
	name, tag := query.Get("fromImage"), query.Get("tag")
	switch {
	case tag == "":
		return name
	case strings.Contains(tag, ":"):
		return name + "@" + tag
	default:
		return name + ":" + tag
	}
}

// platformMismatch matches the errors of engines for images built for another platform.
var platformMismatch = regexp.MustCompile(OtherOS.String() + `|no matching manifest for |does not match the specified platform`)

// imageJobError returns the error of an image operation on many engines. An engine that fails
// because the image is for another platform is ignored, unless all engines failed.
func imageJobError(failed []fanout.Failure, asked int) error {
	if len(failed) == 0 {
		return nil
	}
	if len(failed) == asked {
		if err := fanout.CommonError(failed); err != nil {
			return err
		}
		return fanout.PartialError(failed, nil, "")
	}
	for _, f := range failed {
		if !platformMismatch.MatchString(f.Err.Error()) {
			return fanout.PartialError(failed, nil, "")
		}
	}
	return nil
}

// OtherOS matches the error of an engine whose operating system cannot run an image. It
// captures that of the image.
var OtherOS = regexp.MustCompile(`image operating system "([a-z]+)" cannot be used on this platform`)

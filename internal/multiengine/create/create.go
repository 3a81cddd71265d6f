// Package create creates containers: it reads what a request demands of an engine, reserves one,
// and gets the image there. Failed creates are retried on other engines.
package create

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/multiengine/containers"
	"github.com/skep/skep/internal/multiengine/images"
	"github.com/skep/skep/internal/multiengine/networks"
	"github.com/skep/skep/internal/multiengine/placement"
	"github.com/skep/skep/internal/multiengine/state"
)

// Config configures a Creator. The fields are described in cluster.Config.
type Config struct {
	Retries int
	// Observer is notified of creates.
	Observer Observer
}

// Observer is notified of creates on engines.
type Observer interface {
	ContainerCreated(e *engine.Engine, id string, r *Request)
	// RecordContainer is called when a new container has its final name. An error means that the
	// container will not move when its engine fails, although the request asks for that.
	RecordContainer(ctx context.Context, e *engine.Engine, id string, r *Request) error
	// CreateFailed is called when an engine has refused a create, or has not answered it.
	CreateFailed(e *engine.Engine, swarmID string, err error)
}

// Creator creates containers. Its methods are safe for concurrent use.
type Creator struct {
	cfg        Config
	cluster    *state.Cluster
	images     *images.Images
	networks   *networks.Networks
	containers *containers.Containers
}

// New returns a Creator for a cluster.
func New(c *state.Cluster, images *images.Images, networks *networks.Networks, containers *containers.Containers, cfg Config) *Creator {
	return &Creator{cfg, c, images, networks, containers}
}

// Timeout is how long an engine may take to create a container if it has the image.
const Timeout = 2 * time.Minute

// Create places a container and creates it. It returns the engine's response to the create
// (status 201), with a warning if the CPU shares look like a number of processors.
func (cr *Creator) Create(ctx context.Context, o Options) ([]byte, error) {
	joining := cr.cluster.Joining() // they may have joined by the time that placement fails
	answer, err := cr.parseAndCreate(ctx, o)
	if _, unplaceable := errors.AsType[*placement.UnplaceableError](err); !unplaceable {
		return answer, err
	}
	// A new node is ready a moment before its engine is known.
	joining = append(joining, cr.cluster.Joining()...)
	if len(joining) == 0 {
		return nil, err
	}
	state.AwaitJoined(ctx, joining)
	if ctx.Err() != nil {
		return nil, err
	}
	return cr.parseAndCreate(ctx, o)
}

func (cr *Creator) parseAndCreate(ctx context.Context, o Options) ([]byte, error) {
	r, err := cr.Parse(ctx, o, "")
	if err != nil {
		return nil, err
	}
	if r.HasPreferences() { // placement would not fail without the preferred node, but silently take another one
		state.AwaitJoined(ctx, cr.cluster.Joining())
	}
	r.warnings = append(r.warnings, cr.cluster.FindData(ctx, &r.Request)...)
	r.warnings = append(r.warnings, cr.cluster.VoidExclusions(&r.Request)...)
	answer, err := cr.createNearReplaced(ctx, r)
	for retry := 0; err != nil && isRetryable(err) && retry < cr.cfg.Retries && ctx.Err() == nil; retry++ {
		cr.cluster.Config.Logger.Warn("create failed; retrying", "name", r.Name, "retry", retry+1, "err", err)
		answer, err = cr.retryCreate(ctx, r)
	}
	if missing, ok := errors.AsType[*missingImageError](err); ok {
		cr.images.ExpectPull(missing.engine, r.image)
	}
	return answer, err
}

// placeAndCreate selects an engine for the container and creates it there.
func (cr *Creator) placeAndCreate(ctx context.Context, r *Request) ([]byte, error) {
	res, err := cr.cluster.Reserve(&r.Request)
	if errdefs.IsConflict(err) { // another manager may just have renamed the container that had this name
		cr.cluster.CatchUp(ctx)
		res, err = cr.cluster.Reserve(&r.Request)
	}
	if err != nil {
		return nil, cr.explainPlacement(r, err)
	}
	chosen := res.Engine
	r.tried[chosen], r.reservation = true, res
	shown := true // false if the container exists but is not in the index yet
	defer func() { cr.cluster.ReleaseAfterCreate(res, shown) }()
	ownCopies, err := cr.checkHomes(ctx, r, chosen)
	if err != nil {
		return nil, err
	}
	warnings := slices.Concat(r.warnings, ownCopies, cr.cluster.DataLeftBehind(&r.Request, chosen))
	answer, err := cr.createOn(ctx, chosen, r)
	if err != nil {
		cr.cfg.Observer.CreateFailed(chosen, r.SwarmID, err)
		return nil, err
	}
	var created struct {
		ID string `json:"Id"`
	}
	if err := json.Unmarshal(answer, &created); err != nil || created.ID == "" {
		return nil, fmt.Errorf("engine %s: create gave no container ID: %s", chosen.Name(), answer)
	}
	if err := cr.cluster.CheckNewContainerID(chosen, created.ID); err != nil {
		return nil, err
	}
	cr.cfg.Observer.ContainerCreated(chosen, created.ID, r)
	cr.refreshVolumes(ctx, chosen, r.Volumes)
	shown = cr.cluster.Refresh(ctx, chosen, created.ID)
	cr.refreshRelated(ctx, created.ID)
	if r.Name == "" {
		cr.makeNameUnique(ctx, created.ID)
	}
	if err := cr.cfg.Observer.RecordContainer(ctx, chosen, created.ID, r); err != nil {
		if r.RescheduledID != "" {
			return nil, err // the next attempt removes the container
		}
		answer = withWarning(answer, err.Error())
	}
	for _, warning := range warnings {
		answer = withWarning(answer, warning)
	}
	answer = cr.addGPUWarning(addVolumeWarnings(answer, r, chosen), r)
	answer = cr.addPluginVolumeWarnings(answer, r, chosen)
	return cr.addSharesWarning(answer, r, chosen), nil
}

// refreshRelated rereads what a create has changed besides the container: its anonymous volumes, and the names of
// the containers to which it has links.
func (cr *Creator) refreshRelated(ctx context.Context, id string) {
	found := cr.cluster.ByIDPrefix(id)
	if found == nil {
		return
	}
	var volumes []string
	for _, m := range found.Mounts {
		if m.Type == "volume" {
			volumes = append(volumes, m.Name)
		}
	}
	cr.refreshVolumes(ctx, found.Engine, volumes)
	cr.cluster.RefreshLinked(ctx, found.Engine, found.Host.Links)
}

// withWarning adds a warning to an engine's response to a create.
func withWarning(answer []byte, warning string) []byte {
	o, err := rawjson.ParseObject(answer)
	if err != nil {
		return answer
	}
	var warnings []string
	_, _ = o.Decode("Warnings", &warnings) // an invalid list is replaced
	rawjson.Must(o.Set("Warnings", append(warnings, warning)))
	return o.Bytes()
}

// sendCreate sends the create request to an engine. image is the image's name on that
// engine. The request continues when the client hangs up, because its outcome would
// otherwise be unknown.
func (cr *Creator) sendCreate(ctx context.Context, e *engine.Engine, r *Request, image string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), Timeout)
	defer cancel()
	for _, name := range r.networks {
		if err := cr.networks.CheckJoin(e, name); err != nil {
			return nil, err
		}
	}
	if err := cr.cluster.CheckGPUs(r.reservation, &r.Request); err != nil { // a pull may have taken minutes
		return nil, err
	}
	sent := withGPUs(cr.BodyFor(e, r), r)
	if image != r.image {
		sent = sent.Clone()
		rawjson.Must(sent.Set("Image", image))
		if label := r.meaning.Label(image); label != "" {
			labels := maps.Clone(r.Labels)
			labels[images.LabelImage] = label
			rawjson.Must(sent.Set("Labels", labels))
		}
	}
	body := sent.Bytes()
	var answer []byte
	err := e.Call(ctx, engine.Request{
		Method: http.MethodPost, Path: "/containers/create", Query: r.Query, Version: r.Version,
		Header: http.Header{"Content-Type": {"application/json"}},
		Body:   bytes.NewReader(body), Length: int64(len(body)),
	}, nil, &answer)
	return answer, err
}

// BodyFor returns the body of the create request for e.
func (cr *Creator) BodyFor(e *engine.Engine, r *Request) *rawjson.Object {
	return WithShares(r.body, cr.cluster.Shares().ToEngine(r.host.CpuShares, e.Identity().CPUs))
}

// makeNameUnique renames a container if its engine generated a name that is in use on
// another engine.
func (cr *Creator) makeNameUnique(ctx context.Context, id string) {
	found, unique := cr.cluster.HasUniqueName(id)
	if found == nil || unique {
		return
	}
	if err := cr.containers.Rename(ctx, found, found.Name()+"_"+id[:min(6, len(id))]); err != nil {
		cr.cluster.Config.Logger.Warn("container name is not unique", "name", found.Name(), "container", id, "err", err)
	}
}

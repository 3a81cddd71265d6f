package volumes

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/apiversion"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/docker/volumespec"
	"github.com/skep/skep/internal/multiengine/fanout"
	"github.com/skep/skep/internal/multiengine/placement"
	"github.com/skep/skep/internal/multiengine/state"
)

// volumeRequest is a parsed request to create a volume.
type volumeRequest struct {
	body          *rawjson.Object
	requestedName string // name in the request, or a generated one
	name          string // without the node
	members       []*engine.Engine
	// driver is "" for the engine's default, the local driver.
	driver  string
	options map[string]string
	version apiversion.Version
}

// CreateVolume creates a volume on all answering engines, so that a container finds it wherever
// it is placed. NODE/name creates it on that node only, and the whitelist label restricts it to
// the nodes listed. Nodes without its plugin are left out. With RunHere, a local volume is by default
// created on this machine only.
//
// If an engine fails, a local volume is removed again from the engines that did
// not have it before. The response (status 201) is what InspectVolume would return, with the name as requested.
func (vs *Volumes) CreateVolume(ctx context.Context, body []byte, v apiversion.Version) ([]byte, error) {
	r, err := vs.parseVolumeRequest(body)
	if err != nil {
		return nil, err
	}
	r.version = v
	// Continue if the client disconnects, because a volume on only some engines is of no use.
	ctx = context.WithoutCancel(ctx)
	replies := fanout.Ask(ctx, r.members, volumeTimeout, r.createOn)
	refresh := func() { vs.cluster.RefreshEach(ctx, "volumes", r.members, (*engine.Engine).RefreshVolumes) }
	if done, failed := fanout.Split(replies); len(failed) > 0 {
		defer refresh()
		if state.IsPlugin(r.driver) { // no rollback: it may be older than the request, and in use by others
			return nil, fanout.PartialError(failed, fanout.Names(done), "the volume exists")
		}
		vs.rollbackVolumes(ctx, r, replies)
		return nil, fanout.PartialError(failed, nil, "")
	}
	refresh()
	o, err := rawjson.ParseObject(vs.createAnswer(r, replies))
	if err != nil {
		return nil, fmt.Errorf("engine %s: create volume: %w", r.members[0].Name(), err)
	}
	rawjson.Must(o.Set("Name", r.requestedName))
	return o.Bytes(), nil
}

// createAnswer returns the answer of the engine that an inspect would ask. Engines differ in times and mount points.
func (vs *Volumes) createAnswer(r *volumeRequest, replies []fanout.Reply[volumeCreated]) []byte {
	chosen, copies, err := vs.resolve(r.requestedName)
	for _, reply := range replies {
		if err != nil || reply.From != chosen.engine {
			continue
		}
		if vs.cluster.Config.StandaloneSwarm {
			return reply.Value.answer
		}
		if answer, err := vs.describe(reply.Value.answer, chosen, r.requestedName, copies); err == nil {
			return answer
		}
	}
	return replies[0].Value.answer
}

// volumeCreated is the result of a create on one engine.
type volumeCreated struct {
	answer []byte
	isNew  bool // the engine reported before that it had no such volume
}

func (r *volumeRequest) createOn(ctx context.Context, e *engine.Engine) (volumeCreated, error) {
	var created volumeCreated
	// Only volumes created by this request may be rolled back. Ask the engine whether it has the
	// volume, because the cached inventory may be outdated.
	var existing struct {
		Driver  string
		Options map[string]string
	}
	err := e.Call(ctx, engine.Request{Method: http.MethodGet, Path: "/volumes/" + r.name}, nil, &existing)
	var refused *engine.StatusError
	if err != nil && !errors.As(err, &refused) {
		return created, err // the create request would not reach the engine either
	}
	want := volumespec.Driver{Name: r.driver, Options: r.options}
	mismatch := want.Mismatch(volumespec.Driver{Name: existing.Driver, Options: existing.Options})
	if err == nil && mismatch != "" { // the engine would report success, and change nothing
		return created, &engine.StatusError{Status: http.StatusConflict, Message: fmt.Sprintf(
			"volume %s exists with %s; remove it first, or use another name", r.name, mismatch)}
	}
	created.isNew = errdefs.IsNotFound(err)
	sent := r.body.Bytes()
	err = e.Call(ctx, engine.Request{
		Method: http.MethodPost, Path: "/volumes/create", Version: r.version,
		Header: http.Header{"Content-Type": {"application/json"}},
		Body:   bytes.NewReader(sent), Length: int64(len(sent)),
	}, nil, &created.answer)
	return created, err
}

// rollbackVolumes removes the local volumes created by a request that failed on another engine.
func (vs *Volumes) rollbackVolumes(ctx context.Context, r *volumeRequest, replies []fanout.Reply[volumeCreated]) {
	var made []*engine.Engine
	for _, reply := range replies {
		// If the engine did not respond, it may have created the volume nevertheless.
		var refused *engine.StatusError
		if reply.Value.isNew && reply.From.Answers() && !errors.As(reply.Err, &refused) {
			made = append(made, reply.From)
		}
	}
	for _, undone := range fanout.Ask(ctx, made, volumeTimeout, func(ctx context.Context, e *engine.Engine) (struct{}, error) {
		return struct{}{}, e.Call(ctx, engine.Request{Method: http.MethodDelete, Path: "/volumes/" + r.name}, nil, nil)
	}) {
		if undone.Err != nil && !errdefs.IsNotFound(undone.Err) {
			vs.cluster.Config.Logger.Warn("cannot remove the volume of a failed create", "volume", r.name, "engine", undone.From.Name(), "err", undone.Err)
		}
	}
}

func (vs *Volumes) parseVolumeRequest(body []byte) (*volumeRequest, error) {
	o, err := rawjson.ParseObject(body)
	if err != nil {
		return nil, state.Invalidf("invalid JSON: %v", err)
	}
	if err := volumespec.CheckCreate(body); err != nil {
		return nil, err
	}
	r := &volumeRequest{body: o}
	var labels map[string]string
	fields := map[string]any{"Name": &r.requestedName, "Driver": &r.driver, "DriverOpts": &r.options, "Labels": &labels}
	for key, into := range fields {
		if _, err := o.Decode(key, into); err != nil {
			return nil, state.Invalidf("invalid JSON: %v", err)
		}
	}
	if r.requestedName == "" || strings.HasSuffix(r.requestedName, "/") { // or NODE/
		if err := r.generateName(labels); err != nil {
			return nil, err
		}
	}
	if r.members, r.name, err = vs.volumeNodes(r, labels); err != nil {
		return nil, err
	}
	rawjson.Must(o.Set("Name", r.name))
	return r, nil
}

// generateName generates a volume name, the same for all engines, and labels the volume as
// anonymous. Engines do the same, and prune depends on this label.
func (r *volumeRequest) generateName(labels map[string]string) error {
	id := make([]byte, 32)
	if _, err := rand.Read(id); err != nil {
		return err
	}
	r.requestedName += hex.EncodeToString(id)
	marked := map[string]string{labelAnonymous: ""}
	maps.Copy(marked, labels)
	return r.body.Set("Labels", marked)
}

// volumeNodes returns the engines on which to create the volume, and its name there.
func (vs *Volumes) volumeNodes(r *volumeRequest, labels map[string]string) (to []*engine.Engine, name string, err error) {
	node, name := vs.cluster.SplitNode(r.requestedName)
	if node != "" {
		e, err := vs.cluster.Node(node)
		if err != nil {
			return nil, "", err
		}
		return []*engine.Engine{e}, name, nil
	}
	if node, _, ok := strings.Cut(name, "/"); ok && (r.driver == "" || r.driver == LocalDriver) {
		return nil, "", state.Invalidf("create %s: no node %s is known, and the slash in a local volume's name stands between node and volume", r.requestedName, node)
	}
	if vs.cluster.Config.RunHere && !state.IsPlugin(r.driver) && labels[state.LabelWhitelists] == "" {
		own, err := vs.cluster.OwnEngine()
		if err != nil {
			return nil, "", err
		}
		return []*engine.Engine{own}, name, nil
	}
	if to = vs.cluster.Writable(); len(to) == 0 {
		return nil, "", state.NoHealthyNode()
	}
	if state.IsPlugin(r.driver) {
		if to, err = vs.withPlugin(to, r.driver); err != nil {
			return nil, "", err
		}
	}
	if err := state.CheckExpressionLabels(labels); err != nil && !vs.cluster.Config.StandaloneSwarm {
		return nil, "", err
	}
	whitelists, err := parseWhitelists(labels[state.LabelWhitelists])
	if err != nil {
		return nil, "", err
	}
	to = slices.DeleteFunc(to, func(e *engine.Engine) bool {
		return slices.ContainsFunc(whitelists, func(names []string) bool { return !slices.Contains(names, e.Name()) })
	})
	if len(to) == 0 {
		return nil, "", state.Errorf(errdefs.ErrInvalidArgument, "create %s: no node that answers is in the whitelist %s", r.requestedName, labels[state.LabelWhitelists])
	}
	return to, name, nil
}

// withPlugin returns those of the engines that have a volume plugin, or an error if none has.
func (vs *Volumes) withPlugin(engines []*engine.Engine, name string) ([]*engine.Engine, error) {
	plugin := state.Plugin{Kind: state.VolumePlugin, Name: name}
	having, err := vs.cluster.EnginesWithPlugin(plugin)
	if err != nil {
		return nil, state.Errorf(errdefs.ErrNotFound, "%v; to try a node all the same, name the volume NODE/NAME", err)
	}
	engines = slices.DeleteFunc(engines, func(e *engine.Engine) bool { return !slices.Contains(having, e) })
	if len(engines) == 0 {
		return nil, state.Errorf(errdefs.ErrUnavailable, "no node with %s answers and accepts changes", plugin)
	}
	return engines, nil
}

// parseWhitelists parses the whitelist label, a JSON list of KEY==a|b. For each expression it
// returns the names of the allowed nodes. A label that is not a JSON list of strings is
// ignored.
func parseWhitelists(label string) ([][]string, error) {
	var expressions []string
	if json.Unmarshal([]byte(label), &expressions) != nil {
		return nil, nil
	}
	var whitelists [][]string
	for _, w := range expressions {
		e, err := placement.ParseExpression(w)
		if err != nil {
			return nil, state.Invalidf("whitelist: %v", err)
		}
		whitelists = append(whitelists, strings.Split(e.Value, "|"))
	}
	return whitelists, nil
}

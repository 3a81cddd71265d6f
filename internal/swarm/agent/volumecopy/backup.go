package volumecopy

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	swarmv1 "github.com/skep/skep/api/swarm/v1"
	"github.com/skep/skep/internal/swarm/model/localvolume"
	"github.com/skep/skep/internal/swarm/model/volumestatus"
)

// anyName stands in the paths of operations that have their volumes in the query.
const anyName = "volumes"

// tokensQuery returns the parameters tokens and inner. Older nodes ignore inner, and copy its data all the same.
func tokensQuery(tokens map[string]string) url.Values {
	names, outer, inner := slices.Collect(maps.Keys(tokens)), map[string]string{}, map[string]string{}
	for name, token := range tokens {
		if localvolume.Outermost(names, name) == name {
			outer[name] = token
		} else {
			inner[name] = token
		}
	}
	outerText, _ := json.Marshal(outer) // it cannot fail
	innerText, _ := json.Marshal(inner)
	return url.Values{"tokens": {string(outerText)}, "inner": {string(innerText)}}
}

// Export writes a tar archive of some volumes, which must have the given tokens. It calls begin once the node has its
// snapshot, and writes to the result. anonymous is archive.Contents.Anonymous.
func (n Node) Export(ctx context.Context, tokens, anonymous map[string]string, begin func(volumestatus.Export) io.Writer) error {
	return n.export(ctx, anyName, opTar, tokens, anonymous, begin)
}

// ExportStandby is like Export, but has the data of one round of a standby on this node. It holds up no round and no
// failover. It fails before begin if the node lacks room, or the time between two rounds.
func (n Node) ExportStandby(
	ctx context.Context, s *localvolume.Standby, tokens, anonymous map[string]string, begin func(volumestatus.Export) io.Writer,
) error {
	return n.export(ctx, s.ID, opStandbyTar, tokens, anonymous, begin)
}

func (n Node) export(
	ctx context.Context, name, operation string, tokens, anonymous map[string]string, begin func(volumestatus.Export) io.Writer,
) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watchdog := time.AfterFunc(copyTimeout, func() { cancel(errors.New("it has stopped sending")) })
	defer watchdog.Stop()
	conn, err := n.connect(ctx)
	if err != nil {
		return explainUnsupported(err)
	}
	defer conn.Close()
	query := tokensQuery(tokens)
	encoded, _ := json.Marshal(anonymous) // it cannot fail
	query.Set("anonymous", string(encoded))
	resp, err := conn.roundTrip(newRequest(http.MethodPost, name, operation, query)) //nolint:bodyclose // see call
	if err != nil {
		return cmp.Or(context.Cause(ctx), explainUnsupported(err))
	}
	var export volumestatus.Export
	if err := json.Unmarshal([]byte(resp.Header.Get(volumestatus.ExportHeader)), &export); err != nil {
		return err
	}
	out := begin(export)
	_, err = io.CopyBuffer(writerFunc(func(p []byte) (int, error) {
		watchdog.Reset(clientTimeout)
		return out.Write(p)
	}), resp.Body, make([]byte, relayBuffer))
	if message := resp.Trailer.Get(errorTrailer); message != "" {
		return errors.New(PlainText(message))
	}
	return cmp.Or(context.Cause(ctx), err)
}

// Part is a volume or a path that an import replaces.
type Part struct {
	// From is its name in the archive.
	Name, From string
	// SetsAside lets the import rename the files that are at a path. Without it, the path must have none.
	SetsAside bool
}

// Import replaces the data of some parts, and returns volumestatus.Imported.Older by name. Several parts need a node
// with the capability StackData.
func (n Node) Import(ctx context.Context, files Files, parts []Part) (older map[string]string, err error) {
	var lines string
	err = n.upload(ctx, importRequest(opImport, "", files.Stack, parts), files, clientTimeout, &lines)
	return olderByName(parts, lines), err
}

// StageImport is the first half of Import: it stages and checks an archive, while containers may still use the data.
// It ends and removes earlier attempts for the same parts.
func (n Node) StageImport(ctx context.Context, attempt string, files Files, parts []Part) error {
	return n.upload(ctx, importRequest(opImportStage, attempt, files.Stack, parts), files, clientTimeout, new(string))
}

// CommitImport is the second half of Import. While a part is in use, it changes nothing, and can be repeated.
func (n Node) CommitImport(ctx context.Context, attempt string, parts []Part) (older map[string]string, err error) {
	var lines string
	err = n.call(ctx, importRequest(opImportCommit, attempt, "", parts), &lines)
	return olderByName(parts, lines), explainUnsupported(err)
}

// DiscardImport removes what is left of a StageImport.
func (n Node) DiscardImport(ctx context.Context, attempt string, parts []Part) (err error) {
	for _, part := range parts {
		err = cmp.Or(err, n.Discard(ctx, part.Name, importMark+attempt))
	}
	return err
}

func importRequest(operation, attempt, stack string, parts []Part) *http.Request {
	encoded, _ := json.Marshal(parts) // it cannot fail
	query := url.Values{"name": {parts[0].Name}, "stack": {stack}, "parts": {string(encoded)}, "attempt": {attempt}}
	return newRequest(http.MethodPost, anyName, operation, query)
}

func olderByName(parts []Part, lines string) map[string]string {
	older := map[string]string{}
	for i, line := range strings.SplitN(lines, "\n", len(parts)) {
		older[parts[i].Name] = PlainText(line)
	}
	return older
}

// RenewStandby is localvolume.Standbys.RenewStandby for two nodes.
func RenewStandby(ctx context.Context, s *localvolume.Standby, from, to Node) (cost localvolume.RoundCost, err error) {
	r := &relay{volume: strings.Join(s.Volumes(), ", "), from: from, to: to, patience: copyTimeout}
	query := tokensQuery(s.Tokens)
	indexes, err := r.agreeOnBase(ctx, s.ID, query)
	if err != nil {
		return cost, err
	}
	r.progress = func(copied int64) { cost.Sent = indexes + copied }
	query.Set("time", s.Time.Format(time.RFC3339Nano))
	query.Set("interval", s.Interval.String())
	query["stopped"] = s.Stopped
	err = r.run(ctx, newRequest(http.MethodPost, s.ID, opRound, query), newRequest(http.MethodPost, s.ID, opStandbyStore, query))
	if err == nil { // these are only shown
		cost.Frozen, _ = time.ParseDuration(r.export.Trailer.Get(frozenTrailer))
		cost.Repaired, _ = time.Parse(time.RFC3339Nano, r.answer)
		cost.NoSnapshot = PlainText(r.export.Trailer.Get(noSnapshotTrailer))
	}
	return cost, err
}

// agreeOnBase sets the parameter base of a round. If the home has no index of the standby, it gets one from there.
// agreeOnBase returns the bytes that this has sent. Between nodes that cannot do so, the round sends all data.
func (r *relay) agreeOnBase(ctx context.Context, id string, query url.Values) (sent int64, err error) {
	var base string
	if err := r.to.call(ctx, newRequest(http.MethodPost, id, opStandbyBase, query), &base); err != nil {
		return 0, r.targetError(explainUnsupported(err))
	}
	query.Set("base", PlainText(base))
	var isKnown bool
	switch err := r.from.call(ctx, newRequest(http.MethodPost, id, opKnowsBase, query), &isKnown); {
	case isKnown, errors.Is(err, ErrUnsupported):
		return 0, nil
	case err != nil:
		return 0, r.sourceError(err)
	}
	switch err := r.to.callWithin(ctx, copyTimeout, newRequest(http.MethodPost, id, opStandbySeed, query), &base); {
	case errors.Is(err, ErrUnsupported):
		return 0, nil
	case err != nil:
		return 0, r.targetError(err)
	}
	query.Set("base", PlainText(base))
	var parts map[string]string
	err = json.Unmarshal([]byte(query.Get("tokens")), &parts)
	for i := 0; i < len(parts) && err == nil; i++ {
		query.Set("part", strconv.Itoa(i))
		var size int64
		size, err = passIndex(ctx, id, opStandbyIndex, query, r.from, r.to)
		sent += size
	}
	return sent, err
}

// InstallStandby is localvolume.Standbys.InstallStandby for this node.
func (n Node) InstallStandby(ctx context.Context, s *localvolume.Standby, asOlder bool) (at time.Time, err error) {
	query := tokensQuery(s.Tokens)
	query.Set("aside", "1")                 // the leader has checked the paths
	replaces, _ := json.Marshal(s.Replaces) // it cannot fail
	query.Set("replaces", string(replaces))
	query.Set("older", strconv.FormatBool(asOlder))
	query.Set("installs", strconv.Itoa(s.Installs))
	if err := n.callWithin(ctx, copyTimeout, newRequest(http.MethodPost, s.ID, opStandbyInstall, query), &at); err != nil {
		return at, fmt.Errorf("cannot use the standby on node %s: %w", n.Name, explainUnsupported(err))
	}
	return at, nil
}

// RemoveStandby is localvolume.Standbys.RemoveStandby for this node.
func (n Node) RemoveStandby(ctx context.Context, s *localvolume.Standby) error {
	return n.call(ctx, newRequest(http.MethodPost, s.ID, opStandbyRemove, nil), nil)
}

// ReadLeases is localvolume.Standbys.ReadLeases for this node.
func (n Node) ReadLeases(ctx context.Context) error {
	if err := n.callWithin(ctx, time.Minute, newRequest(http.MethodPost, anyName, opLeases, nil), nil); err != nil {
		return fmt.Errorf("node %s has not confirmed the state of the lease: %w", n.Name, explainUnsupported(err))
	}
	return nil
}

// PullImage makes the node pull the image of a task that it may get later, if it lacks that image.
func (n Node) PullImage(ctx context.Context, t *swarmv1.Task) error {
	body, err := proto.Marshal(t)
	if err != nil {
		return err
	}
	r := newRequest(http.MethodPost, anyName, opImage, nil)
	r.Body = io.NopCloser(bytes.NewReader(body))
	return n.callWithin(ctx, copyTimeout, r, nil)
}

// CheckRepository calls Config.CheckRepository on the node.
func (n Node) CheckRepository(ctx context.Context, request []byte) error {
	r := newRequest(http.MethodPost, anyName, opRepository, nil)
	r.Body = io.NopCloser(bytes.NewReader(request))
	return explainUnsupported(n.callWithin(ctx, 3*time.Minute, r, nil))
}

package swarmengine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	skepv1 "github.com/skep/skep/api/skep/v1"
	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/docker/volumespec"
	"github.com/skep/skep/internal/swarm/agent/localdata"
	"github.com/skep/skep/internal/swarm/agent/volumecopy"
	"github.com/skep/skep/internal/swarm/model/localvolume"
)

const (
	// refreshTimeout is how long Install waits for the new list of volumes.
	refreshTimeout = 5 * time.Second
	// inspectTimeout limits Inspect.
	inspectTimeout = time.Minute
	// measureTimeout is how long an engine may take to measure its volumes.
	measureTimeout = 10 * time.Minute
)

// volumes implements localvolume.Engines.
type volumes struct {
	*inventories
	directory *directory
	// dial connects to the API that a node with skep offers to managers.
	dial      func(ctx context.Context, node string) (net.Conn, error)
	copyImage func(ctx context.Context, node, image string, ids []string) (*skepv1.BringResponse, error)
}

// engineOf returns the engine of a node, or an error if it does not answer.
func (v *volumes) engineOf(node string) (*engine.Engine, error) {
	address, _ := v.directory.addressOfNode(node)
	e := v.engineAt(address)
	if e == nil || !e.Answers() {
		return nil, errdefs.ErrUnavailable.WithMessage("the engine of node " + v.nameOf(node) + " is not reachable")
	}
	return e, nil
}

func (v *volumes) nameOf(node string) string {
	address, _ := v.directory.addressOfNode(node)
	if found := v.directory.attributes(address); found != nil {
		return found.Name
	}
	return node
}

// Inspect implements localvolume.Engines. A node without the volume gets one request.
func (v *volumes) Inspect(ctx context.Context, node, volume string) (localvolume.Facts, error) {
	e, err := v.engineOf(node)
	if err != nil {
		return localvolume.Facts{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	data, err := v.examine(ctx, node, volume)
	switch {
	case errors.Is(err, volumecopy.ErrUnsupported):
		data, err = findByName(ctx, e, volume)
	case err != nil:
		return localvolume.Facts{}, err
	}
	facts := localvolume.Facts{Exists: data.Exists, KeepsData: data.KeepsData, Token: data.Token}
	if err == nil && facts.Exists {
		facts.Writer, err = findWriter(ctx, e, volume)
	}
	if err != nil {
		return localvolume.Facts{}, fmt.Errorf("cannot examine volume %s on node %s: %s",
			volume, v.nameOf(node), volumecopy.PlainText(err.Error()))
	}
	return facts, nil
}

// examine asks the skep daemon of a node. The error is volumecopy.ErrUnsupported if only its engine can answer.
func (v *volumes) examine(ctx context.Context, node, volume string) (data localdata.Data, err error) {
	if !localvolume.IsDirectory(volume) && !volumecopy.IsVolumeName(volume) {
		return localdata.Data{Empty: true}, nil
	}
	err = v.whileAnswering(ctx, node, "", func(ctx context.Context) (err error) {
		data, err = v.serverOf(node).Inspect(ctx, volume)
		return err
	})
	if errors.Is(err, volumecopy.ErrUnsupported) && localvolume.IsDirectory(volume) {
		err = fmt.Errorf("node %s: %w", v.nameOf(node), localvolume.ErrNoDirectories)
	}
	return data, err
}

// findByName asks an engine for a volume.
func findByName(ctx context.Context, e *engine.Engine, volume string) (localdata.Data, error) {
	var found struct {
		Driver  string
		Options map[string]string
	}
	err := e.Call(ctx, engine.Request{Method: http.MethodGet, Path: "/volumes/" + volume}, nil, &found)
	if errdefs.IsNotFound(err) {
		return localdata.Data{}, nil
	}
	return localdata.Data{Exists: true, KeepsData: localvolume.KeepsData(found.Driver, found.Options)}, err
}

// findWriter returns Facts.Writer. A mount of a part of a directory counts, but none of its parents: tools that manage
// a machine mount all of it.
func findWriter(ctx context.Context, e *engine.Engine, volume string) (string, error) {
	if err := e.RefreshContainers(ctx); err != nil {
		return "", err
	}
	var names []string
	for source, writers := range usersOf(e.Containers(), true) {
		if strings.HasPrefix(source+"/", volume+"/") {
			names = append(names, writers...)
		}
	}
	slices.Sort(names)
	return volumecopy.PlainText(cmp.Or(names...)), nil
}

// Retire implements localvolume.Engines.
func (v *volumes) Retire(ctx context.Context, node, volume, token string) error {
	if !volumecopy.IsVolumeName(volume) {
		return nil
	}
	return v.serverOf(node).Retire(ctx, volume, token)
}

// serverOf returns the connection to the volumes of a node.
func (v *volumes) serverOf(node string) volumecopy.Node {
	return volumecopy.Node{Name: v.nameOf(node), Dial: func(ctx context.Context) (net.Conn, error) {
		address, _ := v.directory.addressOfNode(node)
		if address != (engine.Address{Network: engine.NodeNetwork, Target: node}).String() {
			return nil, volumecopy.ErrUnsupported
		}
		return v.dial(ctx, node)
	}}
}

// whileAnswering calls do with a context that ends when the engine of the source or the target stops answering.
// That notices a power cut much sooner than a timeout. Either node may be empty.
func (v *volumes) whileAnswering(ctx context.Context, source, target string, do func(context.Context) error) error {
	check := func() error {
		if _, err := v.engineOf(source); source != "" && err != nil {
			return err
		}
		if _, err := v.engineOf(target); target != "" && err != nil {
			return &localvolume.TargetError{Err: err}
		}
		return nil
	}
	changed := v.Changed()
	if err := check(); err != nil {
		return err
	}
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watching.Go(func() {
		for {
			select {
			case <-changed:
			case <-ctx.Done():
				return
			}
			changed = v.Changed()
			if err := check(); err != nil {
				cancel(err)
			}
		}
	})
	if err := do(ctx); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

// IsEmpty implements localvolume.Engines.
func (v *volumes) IsEmpty(ctx context.Context, node, volume string) (bool, error) {
	data, err := v.examine(ctx, node, volume)
	if !errors.Is(err, volumecopy.ErrUnsupported) {
		return data.Empty, err
	}
	usage, err := v.measure(ctx, node, volume, func(ctx context.Context) (volumecopy.Usage, error) {
		return v.serverOf(node).Peek(ctx, volume)
	})
	if err != nil {
		return false, err
	}
	return !usage.Exists || usage.Files == 0 && usage.Bytes == 0, nil
}

// Usage implements localvolume.Engines.
func (v *volumes) Usage(ctx context.Context, node, volume string, limit int64) (localvolume.Usage, error) {
	u, err := v.measure(ctx, node, volume, func(ctx context.Context) (volumecopy.Usage, error) {
		return v.serverOf(node).Usage(ctx, volume, limit)
	})
	usage := localvolume.Usage{
		Exists: u.Exists, Bytes: max(u.Bytes, 0), Files: u.Files, LastChange: u.LastChange, Free: u.Free,
		UserMapping: u.UserMapping, IsBusy: u.IsBusy, Path: u.Path, OlderBase: u.OlderBase,
	}
	if u.CannotReceive != "" {
		usage.CannotReceive = fmt.Sprintf("node %s cannot receive volume %s: %s", v.nameOf(node), volume, u.CannotReceive)
	}
	if u.Immovable != "" {
		usage.Immovable = fmt.Sprintf("node %s cannot copy volume %s: %s", v.nameOf(node), volume, u.Immovable)
	}
	return usage, err
}

// measure returns the result of ask, or the size that the engine reports if the node cannot read the volume. Bytes
// is negative if the size is unknown.
func (v *volumes) measure(
	ctx context.Context, node, volume string, ask func(context.Context) (volumecopy.Usage, error),
) (usage volumecopy.Usage, err error) {
	err = v.whileAnswering(ctx, node, "", func(ctx context.Context) (err error) {
		usage, err = ask(ctx)
		if errors.Is(err, volumecopy.ErrUnsupported) {
			usage, err = volumecopy.Usage{Immovable: volumecopy.ErrUnsupported.Error()}, nil
		}
		if err == nil && !usage.Measured && !localvolume.IsDirectory(volume) {
			usage.Exists, usage.Bytes, err = v.reportedSize(ctx, node, volume)
		}
		return err
	})
	return usage, err
}

// reportedSize returns the size of a volume's files as its engine reports it, or -1 if it reports none.
func (v *volumes) reportedSize(ctx context.Context, node, volume string) (exists bool, size int64, err error) {
	e, err := v.engineOf(node)
	if err != nil {
		return false, 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()
	err = e.Call(ctx, engine.Request{Method: http.MethodGet, Path: "/volumes/" + volume}, nil, nil)
	if errdefs.IsNotFound(err) {
		return false, 0, nil
	}
	var sizes map[string]int64
	if err == nil {
		sizes, err = e.VolumeSizes(ctx)
	}
	if err != nil {
		return false, 0, fmt.Errorf("cannot measure volume %s on node %s: %w", volume, v.nameOf(node), err)
	}
	if size, listed := sizes[volume]; listed {
		return true, size, nil
	}
	return true, -1, nil
}

// Copy implements localvolume.Engines.
func (v *volumes) Copy(ctx context.Context, volume, from, to string, pass localvolume.Pass, progress func(int64)) error {
	return v.whileAnswering(ctx, from, to, func(ctx context.Context) error {
		return volumecopy.Copy(ctx, volume, v.serverOf(from), v.serverOf(to), pass, progress)
	})
}

// Install implements localvolume.Engines.
func (v *volumes) Install(ctx context.Context, node, volume, attempt string) (older string, err error) {
	err = v.change(ctx, node, func(ctx context.Context, n volumecopy.Node) (err error) {
		older, err = n.Install(ctx, volume, attempt)
		return err
	})
	return older, err
}

// Define implements localvolume.Engines. An engine answers a request for a volume that it has with that volume.
func (v *volumes) Define(ctx context.Context, node string, d localvolume.Definition) error {
	e, err := v.engineOf(node)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	request := map[string]any{"Name": d.Name, "Driver": "local", "DriverOpts": d.Options, "Labels": d.Labels}
	var has struct {
		Driver  string
		Options map[string]string
	}
	if err := e.Call(ctx, engine.Request{Method: http.MethodPost, Path: "/volumes/create"}, request, &has); err != nil {
		return fmt.Errorf("cannot create volume %s on node %s: %s", d.Name, v.nameOf(node), volumecopy.PlainText(err.Error()))
	}
	want := volumespec.Driver{Name: "local", Options: d.Options}
	if mismatch := want.Mismatch(volumespec.Driver{Name: has.Driver, Options: has.Options}); mismatch != "" {
		return errdefs.ErrConflict.WithMessage(fmt.Sprintf("node %s has volume %s with %s than its service asks for; "+
			"save any data that you need from it, and remove it with docker volume rm %[1]s/%[2]s",
			v.nameOf(node), d.Name, volumecopy.PlainText(mismatch)))
	}
	return nil
}

// change makes a request that may create volumes on a node.
func (v *volumes) change(ctx context.Context, node string, request func(context.Context, volumecopy.Node) error) error {
	return v.whileAnswering(ctx, "", node, func(ctx context.Context) error {
		if err := request(ctx, v.serverOf(node)); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
		defer cancel()
		if e, err := v.engineOf(node); err == nil {
			_ = e.RefreshVolumes(ctx) // so that lists have the volume at once; else its event does that
		}
		return nil
	})
}

// Discard implements localvolume.Engines.
func (v *volumes) Discard(ctx context.Context, node, volume, attempt string) error {
	return v.whileAnswering(ctx, "", node, func(ctx context.Context) error {
		return v.serverOf(node).Discard(ctx, volume, attempt)
	})
}

// OnNode implements volumefiles.Engines.
func (e *Engine) OnNode(ctx context.Context, node string, request func(context.Context, volumecopy.Node) error) error {
	return e.volumes.change(ctx, node, request)
}

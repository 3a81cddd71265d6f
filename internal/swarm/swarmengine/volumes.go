package swarmengine

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/engine"
	"github.com/skep/skep/internal/multiengine/fanout"
	"github.com/skep/skep/internal/swarm/localvolume"
)

const (
	// refreshTimeout is how long Refresh waits for nodes.
	refreshTimeout = 5 * time.Second
	// measureTimeout is how long a node may take to measure a volume.
	measureTimeout = 10 * time.Minute
)

// volumes implements localvolume.Engines.
type volumes struct {
	*inventories
	directory *directory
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

// Refresh implements localvolume.Engines.
func (v *volumes) Refresh(ctx context.Context, nodes []string) map[string]localvolume.Inventory {
	var engines []*engine.Engine
	var asked []string
	for _, node := range nodes {
		e, err := v.engineOf(node)
		if err == nil {
			engines, asked = append(engines, e), append(asked, node)
		}
	}
	replies := fanout.Ask(ctx, engines, refreshTimeout, func(ctx context.Context, e *engine.Engine) (struct{}, error) {
		return struct{}{}, e.RefreshVolumeUse(ctx)
	})
	all := v.Inventories()
	fresh := make(map[string]localvolume.Inventory, len(asked))
	for i, node := range asked {
		if replies[i].Err == nil && all[node].Answers {
			fresh[node] = all[node]
		}
	}
	return fresh
}

// IsEmpty implements localvolume.Engines.
func (v *volumes) IsEmpty(ctx context.Context, node, volume string) (bool, error) {
	exists, size, err := v.reportedSize(ctx, node, volume)
	return err == nil && (!exists || size == 0), err
}

// Usage implements localvolume.Engines.
func (v *volumes) Usage(ctx context.Context, node, volume string, _ int64) (localvolume.Usage, error) {
	exists, size, err := v.reportedSize(ctx, node, volume)
	return localvolume.Usage{Exists: exists, Bytes: max(size, 0), Immovable: errNoCopies.Error()}, err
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
	var usage struct {
		Volumes []struct {
			Name      string
			UsageData *struct{ Size int64 }
		}
	}
	if err == nil {
		request := engine.Request{Method: http.MethodGet, Path: "/system/df", Query: url.Values{"type": {"volume"}}}
		err = e.Call(ctx, request, nil, &usage)
	}
	if err != nil {
		return false, 0, fmt.Errorf("measure volume %s on node %s: %w", volume, v.nameOf(node), err)
	}
	for _, found := range usage.Volumes {
		if found.Name == volume && found.UsageData != nil {
			return true, found.UsageData.Size, nil
		}
	}
	return true, -1, nil
}

var errNoCopies = errors.New("nodes cannot copy volumes yet")

// Copy implements localvolume.Engines.
func (v *volumes) Copy(context.Context, string, string, string, string, func(int64)) error {
	return errNoCopies
}

// Install implements localvolume.Engines.
func (v *volumes) Install(context.Context, string, string, string) error { return errNoCopies }

// Discard implements localvolume.Engines.
func (v *volumes) Discard(context.Context, string, string, string) error { return nil }

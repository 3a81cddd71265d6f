package engine

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/maphash"
	"net/http"
	"net/url"
	"slices"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"

	"github.com/skep/skep/internal/docker/rawjson"
	"github.com/skep/skep/internal/lib/panics"
)

// inspectParallel is the maximum number of concurrent inspects per engine.
const inspectParallel = 8

// listParallel is the maximum number of concurrent list requests per engine, because each needs
// a connection that stays open for a while.
const listParallel = 2

// nextSeq returns the sequence number for an inventory request. It fails if the engine is not
// part of the cluster now, because the response would fill an inventory that was cleared.
func (e *Engine) nextSeq() (seq uint64, err error) {
	// Increment first: if the engine leaves after this check, its inventory is cleared with a
	// higher number, and the response is ignored.
	seq = e.seq.Add(1)
	if s := e.State(); s == Pending || s == Disconnected {
		return 0, &UnreachableError{Name: e.Name(), Address: e.addr.String(), Err: fmt.Errorf("the engine is %s", s)}
	}
	return seq, nil
}

// RefreshAll reads the whole inventory again. Containers are inspected only if their list entry
// has changed. If one part fails, the others are still refreshed.
func (e *Engine) RefreshAll(ctx context.Context) error {
	seq, err := e.nextSeq()
	if err != nil {
		return err
	}
	return e.readAll(ctx, seq)
}

func (e *Engine) readAll(ctx context.Context, seq uint64) error {
	return readInParallel(ctx, seq, e.readAllContainers, e.readImages, e.readNetworks, e.readVolumes)
}

func readInParallel(ctx context.Context, seq uint64, reads ...func(context.Context, uint64) error) error {
	var g panics.Group
	g.SetLimit(listParallel)
	for _, read := range reads {
		g.Go(func() error { return read(ctx, seq) })
	}
	return g.Wait()
}

// RefreshContainer reads one container again. When it returns, the inventory shows a state of
// the container that is not older than the call.
func (e *Engine) RefreshContainer(ctx context.Context, id string) error {
	seq, err := e.nextSeq()
	if err != nil {
		return err
	}
	return e.readContainers(ctx, seq, []string{id})
}

// RefreshContainers reads the list of containers again.
func (e *Engine) RefreshContainers(ctx context.Context) error {
	seq, err := e.nextSeq()
	if err != nil {
		return err
	}
	return e.readAllContainers(ctx, seq)
}

// RefreshImages reads the list of images again.
func (e *Engine) RefreshImages(ctx context.Context) error {
	seq, err := e.nextSeq()
	if err != nil {
		return err
	}
	return e.readImages(ctx, seq)
}

func (e *Engine) readImages(ctx context.Context, seq uint64) error {
	return e.list(ctx, "/images/json", url.Values{"all": {"1"}}, func(body []byte, sum uint64) error {
		containerdStore := e.Identity().ContainerdStore
		if containerdStore {
			sum = ^sum // a list that was read before the identity showed a new store must be decoded again
		}
		if e.images.isCurrent(seq, sum) {
			return nil
		}
		raws, err := e.split(body, "/images/json")
		if err != nil {
			return err
		}
		images, err := DecodeImages(raws, containerdStore)
		if err == nil {
			e.images.putSummed(seq, sum, images)
		}
		return err
	})
}

// RefreshNetworks reads the list of networks again.
func (e *Engine) RefreshNetworks(ctx context.Context) error {
	seq, err := e.nextSeq()
	if err != nil {
		return err
	}
	return e.readNetworks(ctx, seq)
}

func (e *Engine) readNetworks(ctx context.Context, seq uint64) error {
	return e.list(ctx, "/networks", nil, func(body []byte, sum uint64) error {
		if e.networks.isCurrent(seq, sum) {
			return nil
		}
		raws, err := e.split(body, "/networks")
		if err != nil {
			return err
		}
		networks, err := decodeAll(raws, func(n *Network, raw json.RawMessage) { n.Raw = raw })
		if err == nil {
			e.networks.putSummed(seq, sum, networks)
		}
		return err
	})
}

// RefreshVolumes reads the list of volumes again.
func (e *Engine) RefreshVolumes(ctx context.Context) error {
	seq, err := e.nextSeq()
	if err != nil {
		return err
	}
	return e.readVolumes(ctx, seq)
}

func (e *Engine) readVolumes(ctx context.Context, seq uint64) error {
	return e.list(ctx, "/volumes", nil, func(body []byte, sum uint64) error {
		if e.volumes.isCurrent(seq, sum) {
			return nil
		}
		var answer struct{ Volumes []json.RawMessage }
		if err := json.Unmarshal(body, &answer); err != nil {
			return fmt.Errorf("engine %s: answer to /volumes: %w", e.Name(), err)
		}
		volumes, err := decodeAll(answer.Volumes, func(v *Volume, raw json.RawMessage) { v.Raw = raw })
		if err == nil {
			e.volumes.putSummed(seq, sum, volumes)
		}
		return err
	})
}

// list reads a list and calls use with the raw response and its hash. Most responses are
// unchanged and need not be decoded again.
func (e *Engine) list(ctx context.Context, path string, query url.Values, use func(body []byte, sum uint64) error) error {
	ctx, cancel := context.WithTimeout(ctx, e.cfg.CallTimeout)
	defer cancel()
	var body []byte
	r := Request{Method: http.MethodGet, Path: path, Query: query, Header: e.inventoryHeader(), own: true}
	if _, err := e.call(ctx, r, nil, &body); err != nil {
		return err
	}
	return use(body, maphash.Bytes(e.seed, body))
}

// split returns the raw elements of a list.
func (e *Engine) split(body []byte, path string) ([]json.RawMessage, error) {
	raws, err := rawjson.Split(body)
	if err != nil {
		return nil, fmt.Errorf("engine %s: answer to %s: %w", e.Name(), path, err)
	}
	return raws, nil
}

func decodeAll[T any](raws []json.RawMessage, keep func(*T, json.RawMessage)) ([]*T, error) {
	out := make([]*T, len(raws))
	for i, raw := range raws {
		out[i] = new(T)
		if err := json.Unmarshal(raw, out[i]); err != nil {
			return nil, fmt.Errorf("decode inventory: %w", err)
		}
		// Copy the element, because raw refers to the response buffer.
		keep(out[i], bytes.Clone(raw))
	}
	return out, nil
}

// Containers.

func (e *Engine) readAllContainers(ctx context.Context, seq uint64) error {
	return e.list(ctx, "/containers/json", url.Values{"all": {"1"}}, func(body []byte, sum uint64) error {
		e.tasks.late.Store(false)
		if len(e.PausedTasks()) == 0 && e.containers.isCurrent(seq, sum) {
			return nil
		}
		list, err := e.readList(body)
		if err != nil {
			return err
		}
		e.recordPauses(list)
		list = slices.DeleteFunc(list, e.leavesOut)
		present := make(map[string]bool, len(list))
		var changed []*listedContainer
		for _, l := range list {
			present[l.ID] = true
			if old := e.containers.get(l.ID); old == nil || old.listedOnly || old.sum != l.sum {
				changed = append(changed, l)
			}
		}
		fresh, err := e.inspectAll(ctx, seq, changed)
		if err == nil {
			e.containers.replace(seq, sum, present, fresh)
		}
		return err
	})
}

// readContainers reads the given containers again and removes those that no longer exist.
func (e *Engine) readContainers(ctx context.Context, seq uint64, ids []string) error {
	fresh, err := e.fetchContainers(ctx, seq, ids)
	// An engine sends the event of a network connect before its list shows that. An inspect waits until it does.
	if err == nil && slices.ContainsFunc(fresh, func(c *Container) bool { return c.oldEntry }) {
		fresh, err = e.fetchContainers(ctx, seq, ids)
	}
	if err != nil {
		return err
	}
	found := make(map[string]bool, len(fresh))
	for _, c := range fresh {
		found[c.ID] = true
	}
	var gone []string
	for _, id := range ids {
		if !found[id] {
			gone = append(gone, id)
		}
	}
	e.noteVolumes(fresh, gone)
	e.containers.put(seq, fresh, gone)
	return nil
}

// fetchContainers returns those of the given containers that exist.
func (e *Engine) fetchContainers(ctx context.Context, seq uint64, ids []string) (fresh []*Container, _ error) {
	filter, err := json.Marshal(map[string][]string{"id": ids})
	if err != nil {
		return nil, err
	}
	query := url.Values{"all": {"1"}, "filters": {string(filter)}}
	err = e.list(ctx, "/containers/json", query, func(body []byte, _ uint64) error {
		list, err := e.readList(body)
		if err == nil {
			fresh, err = e.inspectAll(ctx, seq, slices.DeleteFunc(list, e.leavesOut))
		}
		return err
	})
	return fresh, err
}

// inspectAll inspects the listed containers with limited concurrency. Containers that have
// disappeared in the meantime are omitted.
func (e *Engine) inspectAll(ctx context.Context, seq uint64, list []*listedContainer) ([]*Container, error) {
	ctx, cancel := context.WithTimeout(ctx, e.cfg.CallTimeout+time.Duration(len(list))*e.cfg.CallTimeout/100)
	defer cancel()
	fresh := make([]*Container, len(list))
	var next atomic.Int64
	// Each goroutine takes many containers, because decoding JSON first has to grow its stack.
	g, ctx := panics.NewGroup(ctx)
	for range min(inspectParallel, len(list)) {
		g.Go(func() error {
			for i := next.Add(1) - 1; i < int64(len(list)); i = next.Add(1) - 1 {
				c, err := e.complete(ctx, list[i])
				if err == nil {
					c.seq, fresh[i] = seq, c
				} else if !errdefs.IsNotFound(err) {
					return err
				}
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(fresh, func(c *Container) bool { return c == nil }), nil
}

// complete adds to a list entry what only an inspect shows.
func (e *Engine) complete(ctx context.Context, listed *listedContainer) (*Container, error) {
	inspected, err := e.inspect(ctx, listed.ID)
	if errdefs.IsNotFound(err) || err != nil && notReached(ctx, err) {
		return nil, err
	}
	if err != nil { // a single broken container must not hide the others of this engine
		e.cfg.Logger.Warn("inspecting a container failed; showing only its list entry", "engine", e.Name(), "err", err)
	}
	return newContainer(listed, inspected)
}

func (e *Engine) inspect(ctx context.Context, id string) (*inspectedContainer, error) {
	var inspected inspectedContainer
	if err := e.get(ctx, "/containers/"+id+"/json", nil, &inspected); err != nil {
		return nil, err
	}
	return &inspected, nil
}

// notReached reports whether the engine did not respond, as opposed to responding with an error.
func notReached(ctx context.Context, err error) bool {
	var unreachable *UnreachableError
	return errors.As(err, &unreachable) || ctx.Err() != nil
}
